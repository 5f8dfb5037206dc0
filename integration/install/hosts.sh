# shellcheck shell=bash
# Runs container commands as real processes. Each host has its own network namespace, a new IP at every start, and a
# read-only root with this machine's programs. $1 of the test is the sentinel-node program.
mount -t tmpfs tmpfs /run
echo '127.0.0.1 localhost' >hosts
echo 'multi on' >host.conf
mount --bind hosts /etc/hosts
[ ! -e /etc/host.conf ] || mount --bind host.conf /etc/host.conf
ip link add name switch type bridge
ip address add 10.9.0.1/23 dev switch
ip link set switch up
install -D "$1" bin/sentinel-node
ln -s sentinel-node bin/sentinelctl
last_ip=1
declare -A pids

# create_host HOST DNS_NAME...
create_host() {
    local directory
    last_ip=$((last_ip + 1))
    ip netns add "$1"
    ip link add "v$last_ip" master switch up type veth peer name eth0 netns "$1"
    ip -n "$1" address add "10.9.0.$last_ip/24" dev eth0
    ip -n "$1" link set eth0 up
    ip -n "$1" link set lo up
    echo "10.9.0.$last_ip $* " >>hosts
    mkdir -p "roots/$1"
    mount -t tmpfs -o mode=755 tmpfs "roots/$1"
    for directory in /bin /lib* /usr /etc /dev /proc; do
        mkdir "roots/$1$directory"
        mount --rbind "$directory" "roots/$1$directory"
    done
    mount --bind bin "roots/$1/usr/local/bin"
}

# attach_volume HOST VOLUME PATH
attach_volume() {
    install -d -o 999 -g 999 "volumes/$2" "roots/$1$3"
    mount --bind "volumes/$2" "roots/$1$3"
}

# enter HOST QUOTED_COMMAND: replaces this shell. The file HOST.env holds quoted NAME=value words.
enter() {
    eval "exec ${detach:-} nsenter --net=/run/netns/$1 chroot --userspec=999:999 roots/$1 env -i PATH=/usr/local/bin:/usr/bin HOSTNAME=$1 $(cat "$1.env") $2"
}

inside() { (enter "$@"); }

launch() {
    detach=setsid enter "$@" >>"$1.log" 2>&1 &
    pids[$1]=$!
}

# remove_host HOST SIGNAL
remove_host() {
    local others
    kill -s "$2" "${pids[$1]}"
    wait "${pids[$1]}" || true
    kill -KILL -- "-${pids[$1]}" 2>/dev/null || true
    others=$(grep -v " $1 " hosts)
    echo "$others" >hosts
    umount --lazy "roots/$1"
    ip netns delete "$1"
}

# master_of SENTINEL_HOST
master_of() { inside "$1" 'redis-cli -p 26379 SENTINEL GET-MASTER-ADDR-BY-NAME mymaster' | sed -n 1p; }

master_is_not() { [ "$(master_of "$1")" != "$2" ]; }

# sync_is_healthy SENTINEL_HOST
sync_is_healthy() { inside "$1" 'sentinelctl why' | grep 'Durability sync is healthy'; }
