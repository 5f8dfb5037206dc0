admin() { /tools/sentinel-node --admin "$ADMIN" "$@"; }

# has HOST PATTERN: whether a line of the server's INFO matches.
has() { cli -h "$1" INFO replication 2>/dev/null | grep -qE "^$2"; }

find_master() {
    master=$(admin topology "$MASTER" | sed -n '2s/^ *\([^:]*\):.*/\1/p')
    has "$master" role:master || { echo "There is no working master. Run 'sentinelctl why' on a sentinel." >&2 && return 1; }
}

# save FILE: takes a snapshot of the master. Only a complete one gets this name.
save() {
    rm -f /backup/partial
    cli -h "$master" --rdb /backup/partial
    redis-check-rdb /backup/partial >/dev/null
    sync /backup/partial
    mv /backup/partial "/backup/$1"
    echo "Saved $1."
}

snapshots() { find /backup -maxdepth 1 -name 'redis-*.rdb' | sort -r; }

backup() {
    find_master
    save "redis-$(date -u +%Y%m%dT%H%M%SZ).rdb"
    snapshots | tail -n "+$((KEEP + 1))" | xargs rm -f
}

# Starts a server with the snapshot, and lets the master copy it. The replicas follow.
restore() {
    file=${FILE:+/backup/$FILE}
    file=${file:-$(snapshots | head -n 1)}
    if ! redis-check-rdb "$file" >/dev/null; then
        echo "'$file' is not a usable snapshot, so nothing was changed. Set backup.restoreFile to one of: $(ls /backup)" >&2
        return 1
    fi
    cp "$file" /data/restored.rdb
    cat /config/redis.conf - >/tools/redis.conf <<END

$(password_lines "$REDISCLI_AUTH" "${REDIS_PASSWORD_ALTERNATE:-}")
dbfilename restored.rdb
appendonly no
save ""
END
    (exec_redis /tools/redis.conf) &
    server=$!
    until cli -e DBSIZE 2>/dev/null; do kill -0 "$server" && sleep 1 || return; done
    find_master
    save "before-restore-$(date -u +%Y%m%dT%H%M%SZ).rdb"

    [ "$DURABILITY" = async ] || admin set "$MASTER" durability=async
    admin pause "$MASTER"
    trap 'cli -h "$master" REPLICAOF NO ONE; echo "The restore failed, and $MASTER is paused. Run it again, or sentinelctl resume." >&2' EXIT
    trap 'exit 1' TERM
    cli -e -h "$master" REPLICAOF "$POD_IP" 6379
    until has "$master" master_link_status:up; do kill -0 "$server" && sleep 1 || return; done
    cli -e -h "$master" REPLICAOF NO ONE
    history=$(cli -h "$master" INFO replication | grep ^master_replid: | tr -d '\r')
    for pod in $PODS; do
        until has "$pod.$SERVERS" "$history"; do echo "Waiting for $pod to copy the data." && sleep 1; done
    done
    admin resume "$MASTER"
    until admin accept-loss "$MASTER" "$master:6379" && admin topology "$MASTER"; do sleep 1; done
    [ "$DURABILITY" = async ] || until admin set "$MASTER" durability=sync; do sleep 1; done
    trap - EXIT
    kill "$server"
    echo "Restored $file."
}
