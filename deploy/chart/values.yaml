# The image built from the project's Dockerfile.
image: sentinel-node:0.7.0
imagePullPolicy: IfNotPresent
imagePullSecrets: []
# Of the global values, the chart uses these two. The registry replaces that of every image below.
global: { imageRegistry: "", imagePullSecrets: [] }

# The prefix of all names, instead of the release's name, and the label app.kubernetes.io/name. Neither can change later.
fullnameOverride: ""
nameOverride: ""
# Labels for all objects and pods.
commonLabels: {}

# The name by which clients ask the sentinels for the master.
masterName: mymaster
clusterDomain: cluster.local
# How long DNS may answer with a pod's previous IP. Updates and evictions wait for longer after each pod.
dnsCacheSeconds: 30

# async or sync. With sync, no write acknowledged through the proxy is lost in a failover. Read docs/DURABILITY.md first.
durability: async
# Under async, a master that is cut off with a sentinel stops taking writes. With true it also stops without one: add
# "min-replicas-max-lag 3" to redis.config to stop it sooner. With the string "no" it never stops.
fenceIsolatedMaster: auto
# Under sync, resume by itself after all servers have restarted. Add "appendfsync always" to redis.config.
trustAof: false

auth:
  # A Secret with the keys redis-password, sentinel-password, admin-token and operator-token.
  # Add discovery-password for applications that ask the sentinels, and reader-token for the ServiceMonitor.
  # If empty, the chart creates one.
  existingSecret: ""
  # Your Secret's own names for those keys, such as { redis-password: password }.
  existingSecretKeys: {}
  # A directory with one file for each of those keys, which you mount into every pod: see docs/KUBERNETES.md.
  # If set, the chart creates no Secret.
  directory: ""
  # An empty value keeps the stored one. A new value is random, but the other tokens are derived from adminToken if that is set.
  # Argo CD and `helm template` cannot read stored values: set the three passwords and adminToken, or existingSecret.
  redisPassword: ""
  sentinelPassword: ""
  discoveryPassword: ""
  adminToken: ""
  operatorToken: ""
  readerToken: ""
  # Values that are accepted too, during a rotation: see docs/KUBERNETES.md. The keys are the six above.
  alternate: {}
  # Change this to restart all pods, after you have changed existingSecret.
  revision: ""

tls:
  enabled: false
  # A Secret with tls.crt, tls.key and ca.crt. The certificate must be valid for servers and clients.
  existingSecret: ""
  # Require a certificate from clients.
  authClients: false

# Require a separate node for each pod of a kind. Turn it off for a single-node cluster.
spreadAcrossNodes: true
# Prefer a separate zone for each pod of a kind.
spreadAcrossZones: true

# Settings for all pods. Each can also be set under sentinel, redis, proxy and backup, where it replaces this value.
nodeSelector: {}
tolerations: []
# These two replace the spreading above.
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""
serviceAccountName: ""
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
sidecars: []
initContainers: []

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }

sentinel:
  replicas: 3
  quorum: 2
  downAfterMilliseconds: 5000
  # The same for a master whose process has ended; 0 turns it off. Under async it can lose writes, so auto is 100 only under sync.
  crashDownAfterMilliseconds: auto
  # More lines for sentinel.conf.
  config: ""
  storage: 1Gi
  storageClass: ""
  resources: { requests: { cpu: 50m, memory: 64Mi } }
  # Timings, such as { timeoutSeconds: 5, failureThreshold: 6 }. The proxy has both too, and the servers have a readinessProbe.
  livenessProbe: {}
  readinessProbe: {}

redis:
  # A Debian-based Redis or Valkey image: the sentinel-node program runs inside it. An older version may not load a newer one's data.
  image: redis:8.8.0
  replicas: 3
  # Keep an append-only file. Without it, a crash of all pods loses the writes since the last snapshot, which can be an hour old.
  appendonly: true
  # More lines for redis.conf.
  config: ""
  # How long a stopping pod waits until another server can take over.
  drainSeconds: 60
  storage: 8Gi
  storageClass: ""
  resources: { requests: { cpu: 100m, memory: 256Mi } }

# The Service <release>-master leads to the master through these pods, and <release>-replicas to the replicas.
proxy:
  # 0 omits the proxy and its Services.
  replicas: 2
  maxConnections: 10000
  # These also take nodePort, loadBalancerSourceRanges and externalTrafficPolicy.
  service: { type: ClusterIP, annotations: {} }
  replicaService: { type: ClusterIP, annotations: {} }
  # A replica that is further behind gets no clients.
  replicaMaxLagBytes: 1048576
  resources: { requests: { cpu: 100m, memory: 64Mi } }

# One Service for each pod, for Sentinel clients outside the cluster: see docs/KUBERNETES.md.
outside:
  # NodePort or LoadBalancer. If empty, nothing is exposed.
  type: ""
  # The host:port at which those clients reach each pod, in the pods' order. Its port becomes the Service's port or node port.
  sentinels: []
  servers: []
  # {host} stands for each Service's host, for example to request its IP or DNS name.
  annotations: {}
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""

networkPolicy:
  enabled: false
  # NetworkPolicy peers that may reach the client ports. Empty means every pod in this namespace.
  clients: []
  # The same for the admin and metrics ports.
  monitoring: []

monitoring:
  # These two need the Prometheus Operator.
  serviceMonitor: { enabled: false, interval: 15s, labels: {} }
  rules: { enabled: false, labels: {} }
  # A redis_exporter beside each server.
  exporter:
    enabled: false
    image: oliver006/redis_exporter:v1.67.0
    resources: { requests: { cpu: 10m, memory: 32Mi } }

backup:
  enabled: false
  schedule: "0 3 * * *"
  # The number of snapshots to keep.
  keep: 7
  # The snapshot that a restore loads. Empty means the newest.
  restoreFile: ""
  # If empty, the chart creates a claim, which outlives the release.
  existingClaim: ""
  storage: 20Gi
  storageClass: ""
