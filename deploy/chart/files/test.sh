# Passes once a failover would work and both of the proxy's Services lead to their servers. It writes no data.
has_role() { [ -z "$1" ] || cli -h "$1" ROLE | head -n 1 | grep -x "$2"; }

for _ in $(seq 120); do
    sentinel-node why "$MASTER" --admin "$ADMIN" && has_role "${1:-}" master && has_role "${2:-}" slave && exit
    sleep 2
done
exit 1
