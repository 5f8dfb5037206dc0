# Quotes any text for a Redis configuration file.
quote() { printf '"%s"' "$(printf %s "$1" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')"; }

# The first line of a mounted file. A name that ends with ? may be absent.
secret() {
    head -n 1 "$FILES/${1%\?}" 2>/dev/null | tr -d '\r' | grep . || [ "$1" != "${1%\?}" ] ||
        { echo "$FILES/$1 is missing, empty or unreadable. Mount it, or correct auth.directory." >&2 && return 1; }
}

# alternate_line PASSWORD ALTERNATE
alternate_line() { [ -z "$2" ] || printf 'user default on %s %s ~* &* +@all\n' "$(quote ">$1")" "$(quote ">$2")"; }

# password_lines PASSWORD ALTERNATE
password_lines() { printf 'requirepass %s\n' "$(quote "$1")" && alternate_line "$@"; }

cli() {
    [ -z "${SENTINEL_ADMIN_CACERT:-}" ] || set -- --tls --cacert /tls/ca.crt --cert /tls/tls.crt --key /tls/tls.key "$@"
    REDISCLI_AUTH=$REDISCLI_AUTH redis-cli "$@"
}

# Runs redis-server through the image's entrypoint, which loads the image's modules, unless the file loads its own.
exec_redis() {
    if command -v docker-entrypoint.sh >/dev/null && ! grep -qi '^[[:space:]]*loadmodule' "$1"; then
        exec docker-entrypoint.sh redis-server "$@"
    fi
    exec redis-server "$@"
}
