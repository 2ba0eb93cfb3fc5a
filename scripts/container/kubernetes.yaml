# Three nodes with mutual TLS between them. Clients use http://dust:4001.
# First set the image and create the Secret dust-peers, as docs/containers.md shows.
apiVersion: v1
kind: Service
metadata:
  name: dust
spec:
  selector:
    app.kubernetes.io/name: dust
  ports:
    - name: http
      port: 4001
      targetPort: http
---
apiVersion: v1
kind: Service
metadata:
  name: dust-nodes
spec:
  clusterIP: None
  # Nodes must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: dust
  ports:
    - name: raft
      port: 4002
      targetPort: raft
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dust
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: dust
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dust
spec:
  serviceName: dust-nodes
  replicas: 3
  # One pod alone never becomes ready. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: dust
  template:
    metadata:
      labels:
        app.kubernetes.io/name: dust
    spec:
      # A stop ends with a snapshot, which may take a minute plus a second per MB. Kubernetes does
      # not restart a terminating pod for its liveness probe.
      terminationGracePeriodSeconds: 1200
      # The Service dust would add variables such as DUST_SERVICE_HOST, which the node warns about.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: dust
      containers:
        - name: dust
          image: registry.example/dust:0.9.0
          # The entry point makes the pod's name the node's id, and advertises the pod's DNS name.
          args:
            - --bootstrap-expect=3
            - --disco-mode=dns
            - '--disco-config={"name": "dust-nodes"}'
            - --cert-dir=/etc/dust/peers
            - --node-verify-server-name=dust-nodes
            # Plain HTTP for clients.
            - --http-cert=
          ports:
            - name: http
              containerPort: 4001
            - name: raft
              containerPort: 4002
          # The Service learns of a terminating pod only while it stops. The node keeps serving until
          # no new connections arrive. The `sleep` action would need Kubernetes 1.30.
          lifecycle:
            preStop:
              exec:
                command: ["sleep", "5"]
          # Allows a day for a replay, a copy from the leader, or the wait for a majority.
          startupProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 17280
          # Restarts only a process that has hung for a minute. With noleader, the response depends
          # on neither the other nodes nor a running write.
          livenessProbe:
            httpGet:
              path: /readyz?noleader
              port: http
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
          # The database in /dev/shm counts toward the memory limit.
          resources:
            requests:
              cpu: 500m
              memory: 2Gi
            limits:
              memory: 2Gi
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: ["ALL"]
          volumeMounts:
            - name: data
              mountPath: /rqlite/file
            - name: peers
              mountPath: /etc/dust/peers
              readOnly: true
            - name: shm
              mountPath: /dev/shm
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: peers
          secret:
            secretName: dust-peers
            # 0440 in octal: the files belong to root and to fsGroup.
            defaultMode: 288
        # Holds the database. One that outgrows it moves to the data volume.
        - name: shm
          emptyDir:
            medium: Memory
            sizeLimit: 1Gi
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: 10Gi
