# Build it in the project's root: docker build -t dust -f scripts/container/Dockerfile .

# This image has npx and a C compiler. Both stages must have the same Debian release, for its glibc.
FROM node:26-trixie AS build
WORKDIR /build
COPY deno.json deno.lock main.ts ./
COPY scripts scripts
COPY src src
RUN npx -y deno@2.9.11 task compile

FROM debian:trixie-slim
# Without the library beside it, an executable from `deno compile` unpacks its own copy into /tmp,
# which may be read-only or noexec.
COPY --from=build /build/dust /build/lib/libsqlite3.so /opt/dust/
COPY scripts/container/docker-entrypoint.sh scripts/container/docker-healthcheck.sh /opt/dust/
COPY scripts/container/rqlite scripts/container/rqlited /opt/dust/
# The user id, the volume and the names in /bin are those of rqlite's image.
RUN groupadd --gid 1000 dust \
  && useradd --uid 1000 --gid dust --no-create-home --home-dir /rqlite/file dust \
  && install -d -o dust -g dust /rqlite/file \
  && ln -s /opt/dust/rqlite /opt/dust/rqlited /opt/dust/docker-entrypoint.sh /bin/
ENV PATH=/opt/dust:/usr/local/bin:/usr/bin:/bin
USER 1000:1000
VOLUME /rqlite/file
EXPOSE 4001 4002
HEALTHCHECK --interval=10s --timeout=10s --start-period=5m CMD ["docker-healthcheck.sh"]
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["run"]
