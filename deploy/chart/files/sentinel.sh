# The pods that the sentinels consider down.
absent() {
    for kind in SENTINELS REPLICAS; do cli -p 26379 SENTINEL $kind "$MASTER"; done |
        awk 'field == "ip" { host = $0 } field == "flags" && /s_down/ { print host } { field = $0 }' | cut -d. -f1
}

# Forgets the pods that a lower replica count has removed. RESET forgets every absent pod, so all others must be up.
retire() {
    while sleep 5 && kill -0 "${$}"; do
        gone=$(absent)
        if [ -n "$gone" ] && ! echo "$gone" | grep -qvE "^${HOSTNAME%-sentinel-0}-(sentinel|redis)-[0-9]+" &&
            ! echo "$gone" | grep -qxFf /config/pods && sentinel-node why; then
            cli -p 26379 SENTINEL RESET "$MASTER"
        fi
    done
}

# access ROLE NAME TOKEN
access() { [ -z "$3" ] || echo "admin-access $1 $2 $(printf %s "$3" | sha256sum | cut -c1-64)"; }

case $HOSTNAME in *-0) (set +e && retire) >/dev/null 2>&1 & ;; esac
exec sentinel-node /config/sentinel.conf - <<END
sentinel announce-ip $HOSTNAME.$SENTINELS
sentinel auth-pass $MASTER $(quote "$REDIS_PASSWORD")
$(password_lines "$REDISCLI_AUTH" "${SENTINEL_PASSWORD_ALTERNATE:-}")
admin-token $(quote "$SENTINEL_ADMIN_TOKEN")
$(access admin admin-token "${ADMIN_TOKEN_ALTERNATE:-}")
$(access operator redis-pods "$OPERATOR_TOKEN")
$(access operator redis-pods "${OPERATOR_TOKEN_ALTERNATE:-}")
$(access reader prometheus "${READER_TOKEN:-}")
$(access reader prometheus "${READER_TOKEN_ALTERNATE:-}")
END
