# A minimal deployment without Helm; deploy/chart is more complete. It needs the image "sentinel-node" and a secret:
#
#   sentinel-node token reader pods      # prints a token and a line
#   kubectl create secret generic sentinel --from-literal=token=<the token> --from-literal=access.conf='<the line>'
#
# There are no passwords here: see docs/SECURITY.md. The announced names resolve in this namespace only: append
# ".<namespace>.svc" for clients elsewhere. Before you update the master's pod: sentinel-node drain <host:port>.
apiVersion: v1
kind: ConfigMap
metadata: { name: sentinel }
data:
  sentinel.conf: |
    dir /data
    protected-mode no
    admin-bind 0.0.0.0
    include /secret/access.conf
    sentinel resolve-hostnames yes
    sentinel announce-hostnames yes
    sentinel monitor mymaster redis-0.redis 6379 2
    sentinel down-after-milliseconds mymaster 2000
    # The servers wait for the sentinels, so the sentinels cannot discover each other through them.
    sentinel peer sentinel-0.sentinel 26379
    sentinel peer sentinel-1.sentinel 26379
    sentinel peer sentinel-2.sentinel 26379
---
apiVersion: v1
kind: Service
metadata: { name: sentinel }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: sentinel }
  ports: [{ port: 26379 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: sentinel }
spec:
  serviceName: sentinel
  replicas: 3
  # The first pod may have to wait for the others.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: sentinel } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
  template:
    metadata: { labels: { app: sentinel } }
    spec:
      securityContext: { fsGroup: 999 }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: sentinel } } }
      containers:
        - name: sentinel
          image: sentinel-node
          command: [sh, -c, 'exec sentinel-node /config/sentinel.conf --sentinel announce-ip "$HOSTNAME.sentinel"']
          livenessProbe: { httpGet: { path: /liveness, port: 27379 } }
          readinessProbe: { httpGet: { path: /readiness, port: 27379 } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /config }
            - { name: secret, mountPath: /secret }
      volumes:
        - { name: config, configMap: { name: sentinel } }
        - { name: secret, secret: { secretName: sentinel } }
---
apiVersion: v1
kind: Service
metadata: { name: redis }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: redis }
  ports: [{ port: 6379 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: redis }
spec:
  serviceName: redis
  replicas: 3
  # The first pod may have to wait for the others.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: redis } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
  template:
    metadata: { labels: { app: redis } }
    spec:
      securityContext: { fsGroup: 999 }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: redis } } }
      initContainers:
        - name: boot-role
          image: sentinel-node
          command:
            - sh
            - -c
            - sentinel-node boot-role "$HOSTNAME.redis:6379" --wait --master mymaster --dir /data --admin sentinel:27379 > /role/line
          env:
            - { name: SENTINEL_ADMIN_TOKEN, valueFrom: { secretKeyRef: { name: sentinel, key: token } } }
          volumeMounts: [{ name: data, mountPath: /data }, { name: role, mountPath: /role }]
      containers:
        - name: redis
          image: redis:7.4.2
          # Init containers do not run again when a container restarts, so the role is used only once. After a restart the
          # server starts parked, and keeps its data until the sentinels have compared it with the others.
          command:
            - sh
            - -c
            - |
              role=`cat /role/line`
              echo "replicaof 127.0.0.1 0" > /role/line
              touch /role/redis.conf
              exec docker-entrypoint.sh redis-server /role/redis.conf --dir /data --protected-mode no --replica-announce-ip "$HOSTNAME.redis" --$role
          # A rolling update continues once this server is the master or has synchronised.
          readinessProbe:
            exec: { command: [sh, -c, 'redis-cli INFO replication | grep -qE "^(role:master|master_link_status:up)"'] }
          volumeMounts: [{ name: data, mountPath: /data }, { name: role, mountPath: /role }]
      volumes: [{ name: role, emptyDir: {} }]
