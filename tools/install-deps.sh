#!/usr/bin/env bash
# Installs the system packages that a make target lacks: install-deps.sh GROUP...
#
# It lists the packages first, leaves alone what is there, and neither starts nor enables a service. Test prerequisites that cannot
# be installed are not an error, because tools/run-tests skips their tests. Without root or sudo, it can only unpack Debian's or
# Ubuntu's redis-server under target/.
set -euo pipefail
unpacked=$(cd "$(dirname "$0")/.." && pwd)/target/servers/unpacked
PATH=$PATH:$unpacked/bin

say() { printf 'install-deps: %s\n' "$*" >&2; }
have() { command -v "$1" >/dev/null 2>&1; }
works() { bash -c "$1" >/dev/null 2>&1; }

if [ "$(uname -s)" != Linux ]; then
    say "Sentinel on Raft builds only on Linux, whose boot clock and file metadata it relies on. Use a Linux machine or container."
    exit 1
fi
if ! have "${CARGO:-cargo}"; then
    say "${CARGO:-cargo} is not in PATH. Install Rust (1.90 or newer): https://rustup.rs"
    exit 1
fi
if [ -n "${REDIS_SERVER:-}" ] && ! have "$REDIS_SERVER"; then
    say "REDIS_SERVER=$REDIS_SERVER is not a program. Unset it, or name a redis-server or valkey-server."
    exit 1
fi

# Group | required or optional | a command that succeeds if it is there | packages for apt | for dnf | for apk
# The linker is optional, because Cargo may be configured to use another one.
table="\
build|optional|command -v cc|gcc libc6-dev|gcc|gcc musl-dev
server|required|command -v '${REDIS_SERVER:-redis-server}'|redis-server|redis|redis
sentinel|optional|command -v redis-sentinel|redis-sentinel|redis|redis
bench|required|command -v redis-sentinel|redis-sentinel|redis|redis
bench|required|command -v redis-benchmark|redis-tools|redis|redis
openssl|optional|command -v openssl|openssl|openssl|openssl
tools|optional|command -v curl|curl|curl|curl
tools|optional|command -v haproxy|haproxy|haproxy|haproxy
tools|optional|command -v prometheus|prometheus|prometheus|prometheus
browser|optional|command -v chromium chromium-browser google-chrome|chromium|chromium|chromium
lint|required|command -v shellcheck|shellcheck|ShellCheck|shellcheck
python|required|python3 -c 'import venv, ensurepip'|python3 python3-venv|python3|python3 py3-pip
package|required|command -v dpkg-shlibdeps|dpkg-dev|dpkg-dev|dpkg-dev
network|optional|command -v nft|nftables|nftables|nftables
network|optional|command -v ip|iproute2|iproute|iproute2
systemd|required|command -v systemctl|systemd|systemd|systemd
systemd|required|command -v sudoedit|sudo|sudo|sudo
systemd|required|command -v pgrep|procps|procps|procps
systemd|required|command -v curl|curl|curl|curl
clients|optional|python3 -c 'import venv, ensurepip'|python3 python3-venv|python3|python3 py3-pip
clients|optional|command -v node && command -v npm|nodejs npm|nodejs npm|nodejs npm
clients|optional|php -r \"require 'Predis/Autoloader.php'; new ReflectionClass('RedisSentinel');\"|php-cli php-redis php-nrk-predis|php-cli php-pecl-redis|php php-pecl-redis
clients|optional|ruby -e \"require 'redis'\"|ruby ruby-redis|ruby rubygem-redis|ruby
clients|optional|command -v redis-cli|redis-tools|redis|redis"

manager=
for candidate in apk dnf apt-get; do have $candidate && manager=$candidate; done

# Prints the necessity and the packages of each missing entry of these groups.
missing() {
    local group need check apt dnf apk
    while IFS='|' read -r group need check apt dnf apk; do
        [[ " $* " == *" $group "* ]] || continue
        works "$check" </dev/null && continue
        case $manager in dnf) echo "$need $dnf" ;; apk) echo "$need $apk" ;; *) echo "$need $apt" ;; esac
    done <<<"$table" | sort -u
}

# quietly COMMAND: shows the end of what it prints, and only if it fails
quietly() {
    local output
    output=$("$@" 2>&1) || { tail -n 4 <<<"$output" >&2 && return 1; }
}

as_root() { if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo -- "$@"; fi; }

boot_links() { find /etc/systemd/system /etc/rc[2-5].d -type l \( -path '*.wants/*' -o -path '/etc/rc?.d/S*' \) 2>/dev/null | sort || true; }

# Debian starts and enables the services that it installs; dnf and apk do not.
disable_new_services() {
    local link name
    for link in $(comm -13 <(echo "$links_before") <(boot_links)); do
        name=${link##*/}
        case $link in
        /etc/rc*) quietly as_root update-rc.d "${name#S??}" disable ;;
        *) as_root rm -f "$link" ;;
        esac || say "could not disable $name"
        # The machine's own policy-rc.d may have let it start.
        [[ $link == /etc/rc* || ! -d /run/systemd/system ]] || quietly as_root systemctl stop "$name" || say "could not stop $name"
    done
    [ -z "$own_policy" ] || as_root rm -f "$own_policy"
}

prepare_apt() {
    links_before=$(boot_links) own_policy=
    trap disable_new_services EXIT
    if [ ! -e /usr/sbin/policy-rc.d ]; then
        own_policy=/usr/sbin/policy-rc.d
        printf '#!/bin/sh\nexit 101\n' | as_root install -m 755 /dev/stdin $own_policy
    fi
    quietly as_root apt-get update -qq || true
}

install_packages() {
    case $manager in
    apt-get) quietly as_root env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@" ;;
    dnf) quietly as_root dnf install -y "$@" ;;
    apk) quietly as_root apk add "$@" ;;
    esac
}

# With package lists and a cache of its own, apt needs no rights to download a package and the libraries that this machine lacks.
unpack_server() {
    local package apt=(apt-get -qq -o Debug::NoLocking=1 -o "Dir::State::Lists=$unpacked/apt/lists" -o "Dir::Cache=$unpacked/apt")
    mkdir -p "$unpacked"/{bin,apt/{lists,archives}/partial} || return
    quietly "${apt[@]}" update || true
    quietly "${apt[@]}" install -y --download-only --reinstall --no-install-recommends redis-server redis-tools || return
    for package in "$unpacked"/apt/archives/*.deb; do dpkg-deb --extract "$package" "$unpacked" || return; done
    rm -rf "$unpacked/apt"
    install -m 755 /dev/stdin "$unpacked/bin/redis-server" <<'EOF'
#!/bin/sh
root=${0%/*}/..
for libraries in "$root"/lib/*-linux-* "$root"/usr/lib/*-linux-*; do
    export LD_LIBRARY_PATH="$libraries${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
done
exec "$root/usr/bin/redis-server" "$@"
EOF
}

for group; do
    grep -q "^$group|" <<<"$table" || { say "unknown group: $group. Choose from: $(cut -d'|' -f1 <<<"$table" | uniq | xargs)" && exit 2; }
done
wanted=$(missing "$@" | cut -d' ' -f2-)
[ -n "$wanted" ] || exit 0

say "these packages are missing: $(xargs <<<"$wanted")"
if [ -z "$manager" ]; then
    say "there is no apt-get, dnf or apk to install them with"
elif ! as_root true 2>/dev/null; then
    say "only root can install them, and sudo is not available"
    if [ $manager = apt-get ] && grep -qx redis-server <<<"$wanted"; then
        say "unpacking redis-server and its libraries into $unpacked instead"
        unpack_server || true
    fi
else
    say "installing them with $manager, without starting or enabling their services"
    [ $manager != apt-get ] || prepare_apt
    # One entry at a time, so that a package which this system lacks does not keep out the others.
    while read -ra packages <&3; do install_packages "${packages[@]}" || true; done 3<<<"$wanted"
fi

left=$(missing "$@")
optional=$(sed -n 's/^optional //p' <<<"$left" | xargs) required=$(sed -n 's/^required //p' <<<"$left" | xargs)
[ -z "$optional" ] || say "continuing without: $optional. Tests that need them are skipped."
if [ -n "$required" ]; then
    say "cannot continue without: $required. Install them, and make sure that their programs are in PATH."
    [[ $required != redis* ]] || say "To use another server: REDIS_SERVER=/path/to/valkey-server make ..."
    exit 1
fi
