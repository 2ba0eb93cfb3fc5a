# Three nodes on one machine, on its ports 4001, 4003 and 4005:
#   docker compose -f scripts/container/compose.yaml up --build --wait
name: dust

x-node: &node
  build:
    context: ../..
    dockerfile: scripts/container/Dockerfile
  command: ["--bootstrap-expect", "3", "--join", "dust1:4002,dust2:4002,dust3:4002"]
  environment:
    # The peer port is not published, so only this machine and these containers can reach it.
    DUST_INSECURE_PEERS: "true"
  restart: unless-stopped
  # Holds the database. One that outgrows it moves to the volume.
  shm_size: 1gb
  # A stop ends with a snapshot, which may take a minute plus a second per MB.
  stop_grace_period: 20m
  read_only: true
  tmpfs: ["/tmp"]
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]

# The host name is the node's id and its address, so it must stay the same.
services:
  dust1:
    <<: *node
    hostname: dust1
    ports: ["127.0.0.1:4001:4001"]
    volumes: ["dust1:/rqlite/file"]
  dust2:
    <<: *node
    hostname: dust2
    ports: ["127.0.0.1:4003:4001"]
    volumes: ["dust2:/rqlite/file"]
  dust3:
    <<: *node
    hostname: dust3
    ports: ["127.0.0.1:4005:4001"]
    volumes: ["dust3:/rqlite/file"]

volumes:
  dust1:
  dust2:
  dust3:
