# Three Redis servers, three sentinels and a proxy. See docs/INSTALL.md. The passwords must not contain spaces or quotes.
name: sentinel

x-image: &image
  image: ${SENTINEL_IMAGE:-sentinel-node:0.7.0}
  # It is in no public registry. Build or pull it first.
  pull_policy: never

x-sentinel: &sentinel
  <<: *image
  restart: unless-stopped
  environment:
    REDISCLI_AUTH: ${SENTINEL_PASSWORD:?set SENTINEL_PASSWORD}
    REDIS_PASSWORD: ${REDIS_PASSWORD:?set REDIS_PASSWORD}
    DISCOVERY_PASSWORD: ${DISCOVERY_PASSWORD:?set DISCOVERY_PASSWORD}
    SENTINEL_ADMIN_TOKEN: ${SENTINEL_ADMIN_TOKEN:?set SENTINEL_ADMIN_TOKEN}
    OPERATOR_TOKEN: ${OPERATOR_TOKEN:?set OPERATOR_TOKEN}
  depends_on: &after-tools { tools: { condition: service_completed_successfully } }
  networks: { default: { aliases: [sentinel] } }
  healthcheck: { test: [CMD-SHELL, "redis-cli -p 26379 SENTINEL CKQUORUM mymaster | grep -q ^OK"], interval: 5s }
  command:
    - sh
    - -ec
    - |
      exec sentinel-node /dev/null - <<END
      dir /data
      requirepass $$REDISCLI_AUTH
      user discovery on >$$DISCOVERY_PASSWORD allchannels +ping +role +command +client|setname +client|setinfo +client|getname +client|id +subscribe +psubscribe +unsubscribe +punsubscribe +sentinel|get-master-addr-by-name +sentinel|master +sentinel|masters +sentinel|replicas +sentinel|slaves +sentinel|sentinels +sentinel|myid
      admin-bind 0.0.0.0
      admin-token $$SENTINEL_ADMIN_TOKEN
      admin-access operator servers $$(printf %s "$$OPERATOR_TOKEN" | sha256sum | cut -c1-64)
      sentinel resolve-hostnames yes
      sentinel announce-hostnames yes
      sentinel announce-ip $$HOSTNAME
      sentinel peer sentinel-1 26379
      sentinel peer sentinel-2 26379
      sentinel peer sentinel-3 26379
      sentinel monitor mymaster redis-1 6379 2
      sentinel auth-pass mymaster $$REDIS_PASSWORD
      sentinel down-after-milliseconds mymaster 2000
      sentinel durability mymaster ${DURABILITY:-async}
      END

x-redis: &redis
  image: ${REDIS_IMAGE:-redis:8.8.0}
  user: "999:999"
  restart: unless-stopped
  environment:
    REDISCLI_AUTH: ${REDIS_PASSWORD}
    SENTINEL_ADMIN_TOKEN: ${OPERATOR_TOKEN}
  # This also stops the servers before the sentinels, which they need in order to drain.
  depends_on: { <<: *after-tools, sentinel-1: &started { condition: service_started }, sentinel-2: *started, sentinel-3: *started }
  # For the drain and the final save.
  stop_grace_period: 2m
  healthcheck: { test: [CMD-SHELL, "redis-cli INFO replication | grep -qE '^(role:master|master_link_status:up)'"], interval: 5s }
  command:
    - sh
    - -ec
    - |
      umask 077
      # Redis would ignore a snapshot and start empty. A snapshot is also a valid append-only file.
      if [ -s /data/dump.rdb ] && [ ! -e /data/appendonly.aof ] && [ ! -e /data/appendonlydir/appendonly.aof.manifest ]; then
        cp /data/dump.rdb /data/converting && sync /data/converting && mv /data/converting /data/appendonly.aof || exit
      fi
      role=$$(/tools/sentinel-node boot-role "$$HOSTNAME:6379" --master mymaster --wait --dir /data --admin sentinel:27379)
      printf 'appendonly yes\nrequirepass %s\nmasterauth %s\n' "$$REDISCLI_AUTH" "$$REDISCLI_AUTH" >/tmp/redis.conf
      # The entrypoint loads the image's modules.
      docker-entrypoint.sh redis-server /tmp/redis.conf --dir /data --replica-announce-ip "$$HOSTNAME" --$$role &
      trap '/tools/sentinel-node drain "$$HOSTNAME:6379" --timeout 10 --admin sentinel:27379 || true; kill $$!; wait $$!; exit' TERM
      wait $$!

services:
  # Gives the Redis containers the boot-role and drain commands.
  tools:
    <<: *image
    build: ..
    user: "0"
    command: [install, /usr/local/bin/sentinel-node, /tools/]
    volumes: ["tools:/tools"]
  redis-1: { <<: *redis, hostname: redis-1, volumes: ["redis-1:/data", "tools:/tools:ro"] }
  redis-2: { <<: *redis, hostname: redis-2, volumes: ["redis-2:/data", "tools:/tools:ro"] }
  redis-3: { <<: *redis, hostname: redis-3, volumes: ["redis-3:/data", "tools:/tools:ro"] }
  sentinel-1: { <<: *sentinel, hostname: sentinel-1, volumes: ["sentinel-1:/data"], ports: ["127.0.0.1:27379:27379"] }
  sentinel-2: { <<: *sentinel, hostname: sentinel-2, volumes: ["sentinel-2:/data"] }
  sentinel-3: { <<: *sentinel, hostname: sentinel-3, volumes: ["sentinel-3:/data"] }
  proxy:
    <<: *image
    depends_on: *after-tools
    restart: unless-stopped
    environment:
      REDISCLI_AUTH: ${REDIS_PASSWORD}
      SENTINEL_PROXY_PASSWORD: ${REDIS_PASSWORD}
      SENTINEL_PROXY_SENTINEL_PASSWORD: ${SENTINEL_PASSWORD}
    # The master, and the replicas.
    ports: ["127.0.0.1:6379:6379", "127.0.0.1:${REPLICA_PORT:-6380}:6380"]
    healthcheck: { test: [CMD-SHELL, "timeout 3 redis-cli PING | grep -q PONG"], interval: 5s }
    command:
      - sh
      - -ec
      - |
        [ "${DURABILITY:-async}" = async ] || set -- --require-sync
        exec sentinel-node proxy mymaster 0.0.0.0:6379 --replica-listen 0.0.0.0:6380 --http 0.0.0.0:7379 --sentinel sentinel-1:26379 sentinel-2:26379 sentinel-3:26379 "$$@"

volumes: { tools, redis-1, redis-2, redis-3, sentinel-1, sentinel-2, sentinel-3 }
