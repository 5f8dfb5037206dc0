# The image built from the project's Dockerfile.
image: sentinel-node:0.1.0
imagePullSecrets: []

# The name by which clients ask the sentinels for the master.
masterName: mymaster
clusterDomain: cluster.local

# async or sync. With sync, no write acknowledged through the proxy is lost in a failover. Read docs/DURABILITY.md first.
durability: async

# Require a separate node for each pod of a kind. Turn it off for a single-node cluster.
spreadAcrossNodes: true
nodeSelector: {}
tolerations: []

auth:
  # A Secret with the keys redis-password, sentinel-password, admin-token and operator-token.
  # If empty, the chart generates one and keeps it across upgrades. Set this if you deploy with `helm template`.
  existingSecret: ""
  # Passwords for the generated Secret; random if empty.
  redisPassword: ""
  sentinelPassword: ""

sentinel:
  replicas: 3
  quorum: 2
  downAfterMilliseconds: 5000
  # More lines for sentinel.conf.
  config: ""
  storage: 1Gi
  storageClass: ""
  resources: { requests: { cpu: 50m, memory: 64Mi } }

redis:
  # A Debian-based Redis or Valkey image: the sentinel-node program runs inside it.
  image: redis:8
  replicas: 3
  # More lines for redis.conf.
  config: ""
  # How long a stopping pod waits until another server can take over.
  drainSeconds: 60
  storage: 8Gi
  storageClass: ""
  resources: { requests: { cpu: 100m, memory: 256Mi } }

# The Service <release>-master leads to the master through these pods.
proxy:
  # 0 omits the proxy and its Service.
  replicas: 2
  maxConnections: 10000
  resources: { requests: { cpu: 100m, memory: 64Mi } }
