#!/bin/bash
# Writes sentinel-node/rare.ld: the code that a sentinel does not run when it starts, watches and answers.
#
#     make rare-code
#
# A list that is out of date costs resident memory, and nothing else. Needs valgrind, which names each function that it enters.
set -euo pipefail
cd "$(dirname "$0")/.."
built=${1:-target/release}
command -v valgrind > /dev/null || { echo "rare-code: valgrind is missing: install the package of that name" >&2; exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The benchmark starts the sentinel-node that is beside it. For its title that would start itself anew, without valgrind.
cp "$built/bench-scale" "$work/"
strip --strip-debug -o "$work/traced" "$built/sentinel-node"
cat > "$work/sentinel-node" <<END
#!/bin/sh
exec valgrind --tool=none --demangle=no --vex-guest-chase=no --trace-flags=10000000 --trace-notbelow=99999999 \\
    --log-file="$work/trace.%p" "$work/traced" "\$@" --set-proc-title no
END
chmod +x "$work/sentinel-node"
"$work/bench-scale" --masters 40 --only ours --deaths none --down-after 30000 --rest 32 > /dev/null

nm -S -t d "$work/traced" | awk 'NF == 4 && $3 ~ /[tT]/ && $4 ~ /^_ZN/ { print $4, $2 + 0 }' > "$work/all"
cat "$work"/trace.* | grep -o ' _ZN[^ +]*' | sort -u > "$work/run"
# Else nearly everything would be listed.
grep -q 'sentinel_core7monitor' "$work/run" || { echo "rare-code: valgrind saw no monitor run; rare.ld is left as it is" >&2; exit 1; }

# A name is a path of parts, each after its length, and a hash. Listed is the shortest path below which nothing ran.
paths=$(awk '
    function cut(name,    at, count) {
        for (at = 4; match(substr(name, at), /^[0-9]+/); path[++count] = substr(name, 1, at - 1))
            at += RLENGTH + substr(name, at, RLENGTH)
        return count - 1
    }
    NR == FNR { for (part = cut($1); part > 0; part--) ran[path[part]] = 1; next }
    { parts = cut($1); for (part = 1; part <= parts; part++) if (!(path[part] in ran)) { bytes[path[part]] += $2; break } }
    END { for (rare in bytes) if (bytes[rare] >= 600) print rare }
' "$work/run" "$work/all" | LC_ALL=C sort)

{
    echo '/* Written by deploy/rare-code.sh. */'
    echo 'SECTIONS { .text.rare : {'
    sed 's/.*/*(.text.&*)/' <<< "$paths"
    echo '} } INSERT AFTER .text;'
} > sentinel-node/rare.ld
