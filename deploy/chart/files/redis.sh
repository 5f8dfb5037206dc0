# The last value of a directive in redis.conf, or else the default.
setting() { sed -n "s/^[[:space:]]*$1[[:space:]]\{1,\}[\"']\{0,1\}\([^\"'[:space:]]*\).*/\1/Ip" /config/redis.conf | tail -n 1 | grep . || echo "$2"; }

cd /data || exit
snapshot=$(setting dbfilename dump.rdb) aof=$(setting appendfilename appendonly.aof) aof_dir=$(setting appenddirname appendonlydir)
if setting appendonly no | grep -qi yes; then
    # Redis would ignore the snapshot and start empty. A snapshot is also a valid append-only file.
    if [ -s "$snapshot" ] && [ ! -e "$aof" ] && [ ! -e "$aof_dir/$aof.manifest" ]; then
        cp "$snapshot" converting && sync converting && mv converting "$aof"
    fi
elif [ -e "$aof" ] || [ -e "$aof_dir" ]; then
    # These files become outdated now, and must not be loaded when appendonly is turned on again.
    unused=$(mktemp -d unused-aof.XXXXXX)
    for file in "$aof" "$aof_dir"; do [ ! -e "$file" ] || mv "$file" "$unused"; done
fi

role=$(/tools/sentinel-node boot-role "$HOSTNAME.$SERVERS:6379" --master "$MASTER" --wait --dir /data --admin "$ADMIN")
cat /config/redis.conf - >/tools/redis.conf <<END

$(password_lines "$REDISCLI_AUTH" "${REDIS_PASSWORD_ALTERNATE:-}")
masterauth $(quote "$REDISCLI_AUTH")
replica-announce-ip $HOSTNAME.$SERVERS
END
# shellcheck disable=SC2086 # The role is a directive with two arguments.
exec_redis /tools/redis.conf --$role
