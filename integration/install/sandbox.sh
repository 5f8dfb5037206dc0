# shellcheck shell=bash
# Sourced first by each test. Restarts the script in private network, mount and process namespaces, so that it can use
# the default ports and leaves nothing behind.
set -Eeuo pipefail
if [ $$ != 1 ]; then
    SCRATCH=$(mktemp -d)
    [ -n "${SENTINEL_TEST_KEEP:-}" ] || trap 'rm -rf "$SCRATCH"' EXIT
    export SCRATCH
    unshare --net --mount --pid --fork --kill-child --mount-proc bash "$0" "$@" && exit
    find "$SCRATCH" -maxdepth 2 -name '*.log' -exec tail -n 25 {} + >&2
    exit 1
fi
ROOT=$(cd "$(dirname "$0")/../.." && pwd)
export ROOT no_proxy='*' NO_PROXY='*'
trap 'echo "Failed in ${BASH_SOURCE[0]##*/}, line $LINENO: $BASH_COMMAND" >&2' ERR
ip link set lo up
cd "$SCRATCH"

# eventually COMMAND...: retries for up to two minutes.
eventually() {
    local deadline=$((SECONDS + 120))
    until "$@" >"$SCRATCH/last-attempt.log" 2>&1; do
        [ $SECONDS -lt $deadline ] || { echo "Timed out: $*" >&2; return 1; }
        sleep 0.2
    done
}

# overlay DIRECTORY...: makes changes below these top-level directories private.
overlay() {
    local directory
    mkdir layers
    mount -t tmpfs tmpfs layers
    for directory; do
        mkdir "layers/$directory" "layers/$directory.work"
        mount -t overlay overlay -o "lowerdir=/$directory,upperdir=$PWD/layers/$directory,workdir=$PWD/layers/$directory.work" "/$directory"
    done
}

new_key() { openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj "/CN=${1##*/}" -keyout "$1.key" "${@:2}" 2>/dev/null; }

# new_ca NAME: writes NAME.crt and NAME.key.
new_ca() { new_key "$1" -x509 -out "$1.crt"; }

# issue CA NAME DAYS ALTERNATIVE_NAMES
issue() {
    new_key "$2" | openssl x509 -req -CA "$1.crt" -CAkey "$1.key" -days "$3" -extfile <(echo "subjectAltName=$4") -out "$2.crt" 2>/dev/null
    chmod 644 "$2.key"
}

# block PAGE TEXT: prints the page's indented block that contains the text.
block() { awk -v RS= -v text="$2" '/^    / && index($0, text) { print; found = 1; exit } END { exit !found }' "$ROOT/$1" | sed 's/^    //'; }

# follow PAGE TEXT COMMAND...: gives each line of that block to the command, as its last argument.
follow() {
    local lines line
    lines=$(block "$1" "$2")
    while read -r line <&3; do "${@:3}" "$line"; done 3<<<"$lines"
}
