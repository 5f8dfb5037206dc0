# shellcheck shell=bash
# Sourced first by each test. Restarts the script in private network, mount and process namespaces, so that it can use
# the default ports and leaves nothing behind.
set -euo pipefail
if [ $$ != 1 ]; then
    SCRATCH=$(mktemp -d)
    trap 'rm -rf "$SCRATCH"' EXIT
    export SCRATCH
    unshare --net --mount --pid --fork --kill-child --mount-proc bash "$0" "$@" && exit
    find "$SCRATCH" -maxdepth 2 -name '*.log' -exec tail -n 25 {} + >&2
    exit 1
fi
ROOT=$(cd "$(dirname "$0")/../.." && pwd)
export ROOT no_proxy='*' NO_PROXY='*'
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
