# A minimal deployment without Helm; deploy/chart is more complete. docs/KUBERNETES.md shows how to create its Secret.
#
# The passwords must not contain spaces or quotes. The announced names resolve in this
# namespace only: append ".<namespace>.svc" for clients elsewhere. Before you update the master's pod: sentinelctl drain <host:port>.
apiVersion: v1
kind: ConfigMap
metadata: { name: sentinel }
data:
  sentinel.conf: |
    dir /data
    admin-bind 0.0.0.0
    sentinel resolve-hostnames yes
    sentinel announce-hostnames yes
    sentinel monitor mymaster redis-0.redis 6379 2
    sentinel down-after-milliseconds mymaster 2000
    # The servers wait for the sentinels, so the sentinels find each other by these lines, and trust each other by the password.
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
      securityContext: { runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, fsGroup: 999, seccompProfile: { type: RuntimeDefault } }
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: sentinel } } }
      containers:
        - name: sentinel
          image: sentinel-node:0.7.0
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          command:
            - sh
            - -c
            - |
              exec sentinel-node /config/sentinel.conf - <<END
              requirepass $REDISCLI_AUTH
              user discovery on >$DISCOVERY_PASSWORD allchannels +ping +role +command +client|setname +client|setinfo +client|getname +client|id +subscribe +psubscribe +unsubscribe +punsubscribe +sentinel|get-master-addr-by-name +sentinel|master +sentinel|masters +sentinel|replicas +sentinel|slaves +sentinel|sentinels +sentinel|myid
              admin-token $SENTINEL_ADMIN_TOKEN
              admin-access operator servers `printf %s "$OPERATOR_TOKEN" | sha256sum | cut -c1-64`
              sentinel auth-pass mymaster $REDIS_PASSWORD
              sentinel announce-ip $HOSTNAME.sentinel
              END
          env:
            - { name: REDISCLI_AUTH, valueFrom: { secretKeyRef: { name: sentinel, key: sentinel-password } } }
            - { name: REDIS_PASSWORD, valueFrom: { secretKeyRef: { name: sentinel, key: password } } }
            - { name: DISCOVERY_PASSWORD, valueFrom: { secretKeyRef: { name: sentinel, key: discovery-password } } }
            - { name: SENTINEL_ADMIN_TOKEN, valueFrom: { secretKeyRef: { name: sentinel, key: admin-token } } }
            - { name: OPERATOR_TOKEN, valueFrom: { secretKeyRef: { name: sentinel, key: operator-token } } }
          livenessProbe: { httpGet: { path: /liveness, port: 27379 } }
          readinessProbe: { httpGet: { path: /readiness, port: 27379 } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /config }
      volumes:
        - { name: config, configMap: { name: sentinel } }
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
      securityContext: { runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, fsGroup: 999, seccompProfile: { type: RuntimeDefault } }
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: redis } } }
      initContainers:
        - name: boot-role
          image: sentinel-node:0.7.0
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          command:
            - sh
            - -c
            - sentinel-node boot-role "$HOSTNAME.redis:6379" --wait --master mymaster --dir /data --admin sentinel:27379 > /role/line
          env:
            - { name: SENTINEL_ADMIN_TOKEN, valueFrom: { secretKeyRef: { name: sentinel, key: operator-token } } }
          volumeMounts: [{ name: data, mountPath: /data }, { name: role, mountPath: /role }]
      containers:
        - name: redis
          image: redis:8.8.0
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          env:
            - { name: REDISCLI_AUTH, valueFrom: { secretKeyRef: { name: sentinel, key: password } } }
          # Init containers do not run again when a container restarts, so the role is used only once. After a restart the
          # server starts parked, and keeps its data until the sentinels have compared it with the others.
          command:
            - sh
            - -c
            - |
              # Redis would ignore a snapshot and start empty. A snapshot is also a valid append-only file.
              if [ -s /data/dump.rdb ] && [ ! -e /data/appendonly.aof ] && [ ! -e /data/appendonlydir/appendonly.aof.manifest ]; then
                cp /data/dump.rdb /data/converting && sync /data/converting && mv /data/converting /data/appendonly.aof || exit
              fi
              role=`cat /role/line`
              echo "replicaof 127.0.0.1 0" > /role/line
              printf 'appendonly yes\nrequirepass %s\nmasterauth %s\n' "$REDISCLI_AUTH" "$REDISCLI_AUTH" > /role/redis.conf
              exec docker-entrypoint.sh redis-server /role/redis.conf --dir /data --replica-announce-ip "$HOSTNAME.redis" --$role
          # A rolling update continues once this server is the master or has synchronised.
          readinessProbe:
            exec: { command: [sh, -c, 'redis-cli INFO replication | grep -qE "^(role:master|master_link_status:up)"'] }
          volumeMounts: [{ name: data, mountPath: /data }, { name: role, mountPath: /role }]
      volumes: [{ name: role, emptyDir: {} }]
