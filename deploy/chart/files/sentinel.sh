# The pods that the sentinels consider down.
absent() {
    for kind in SENTINELS REPLICAS; do cli -p 26379 SENTINEL $kind "$MASTER"; done |
        awk 'field == "ip" { host = $0 } field == "flags" && /s_down/ { print host } { field = $0 }' | cut -d. -f1
}

# Forgets the pods that a lower replica count has removed. RESET forgets every absent pod, so all others must be up.
retire() {
    while sleep 5 && kill -0 "${$}"; do
        [ -z "$FILES" ] || REDISCLI_AUTH=$(secret sentinel-password)
        gone=$(absent)
        if [ -n "$gone" ] && ! echo "$gone" | grep -qvE "^${HOSTNAME%-sentinel-0}-(sentinel|redis)-[0-9]+" &&
            ! echo "$gone" | grep -qxFf /config/pods && sentinel-node why; then
            cli -p 26379 SENTINEL RESET "$MASTER"
        fi
    done
}

# access ROLE NAME TOKEN
access() { [ -z "$3" ] || echo "admin-access $1 $2 $(printf %s "$3" | sha256sum | cut -c1-64)"; }

# The user of applications, which can only find the master.
discovery() {
    [ -z "$1" ] || echo "user discovery on $(quote ">$1") $(quote ">${2:-$1}") allchannels +ping +role +command +client|setname +client|setinfo +client|getname +client|id +subscribe +psubscribe +unsubscribe +punsubscribe +sentinel|get-master-addr-by-name +sentinel|master +sentinel|masters +sentinel|replicas +sentinel|slaves +sentinel|sentinels +sentinel|myid"
}

passwords() {
    if [ -n "$FILES" ]; then
        printf '%s\n' "sentinel auth-pass-file $MASTER $FILES/redis-password" "requirepass-file $FILES/sentinel-password"
    else
        printf '%s\n' "sentinel auth-pass $MASTER $(quote "$REDIS_PASSWORD")" "requirepass $(quote "$REDISCLI_AUTH")"
    fi
}

case $HOSTNAME in *-0) (set +e && retire) >/dev/null 2>&1 & ;; esac
exec sentinel-node /config/sentinel.conf - <<END
sentinel announce-ip $HOSTNAME.$SENTINELS
$(passwords)
$(alternate_line "$REDISCLI_AUTH" "${SENTINEL_PASSWORD_ALTERNATE:-}")
$(discovery "${DISCOVERY_PASSWORD:-}" "${DISCOVERY_PASSWORD_ALTERNATE:-}")
admin-token $(quote "$SENTINEL_ADMIN_TOKEN")
$(access admin admin-token "${ADMIN_TOKEN_ALTERNATE:-}")
$(access operator redis-pods "$OPERATOR_TOKEN")
$(access operator redis-pods "${OPERATOR_TOKEN_ALTERNATE:-}")
$(access reader prometheus "${READER_TOKEN:-}")
$(access reader prometheus "${READER_TOKEN_ALTERNATE:-}")
END
