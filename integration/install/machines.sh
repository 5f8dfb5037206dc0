# shellcheck shell=bash
# Boots systemd on throwaway overlays of this system. Machine N has the address 10.0.0.N, its own processes and cgroups, and
# starts only the units that a test enables.
mount -t tmpfs tmpfs /run
mkdir /run/cgroup machines
mount -t cgroup2 none /run/cgroup
mount -t tmpfs tmpfs machines
cgroups=/run/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/sentinel-test-${SCRATCH##*.}
ip link add name switch type bridge
ip address add 10.0.0.254/24 dev switch
ip link set switch up
declare -A inits

create_machine() {
    local root=$PWD/machines/$1/root
    mkdir -p "machines/$1"/{upper,work,root}
    mount -t overlay overlay -o "lowerdir=/,upperdir=$PWD/machines/$1/upper,workdir=$PWD/machines/$1/work" "$root"
    rm -rf "${root:?}"/{etc/systemd/system/*,lib/systemd/{system/*.wants,system-generators},etc/fstab,usr/sbin/policy-rc.d,var/{lib,log}/redis/*}
    tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
    echo "127.0.0.1 localhost $HOSTNAME" >"$root/etc/hosts"
    ip netns add "m$1"
    ip link add "v$1" master switch up type veth peer name eth0 netns "m$1"
    ip -n "m$1" address add "10.0.0.$1/24" dev eth0
    ip -n "m$1" link set eth0 up
    boot "$1"
}

# Runs as the machine's first process. The kernel's settings and this system's devices stay out of its reach.
become_init() {
    cd "machines/$1/root" || exit
    mount -t proc proc proc
    mount --bind -o ro proc/sys proc/sys
    mount -t sysfs -o ro sysfs sys
    mount -t cgroup2 none sys/fs/cgroup
    for directory in dev run; do mount -t tmpfs -o mode=755 tmpfs $directory; done
    cp -a /dev/{null,zero,full,random,urandom,tty} dev
    mkdir dev/pts
    mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
    ln -s pts/ptmx dev/ptmx
    pivot_root . mnt
    umount --lazy /mnt
    mount --make-rshared /
    exec env -i container=test /lib/systemd/systemd --unit=multi-user.target
}

boot() {
    local cgroup=$cgroups/$1-$SECONDS
    mkdir -p "$cgroup"
    (
        echo $BASHPID >"$cgroup/cgroup.procs"
        exec nsenter --net="/run/netns/m$1" unshare --mount --pid --cgroup --uts --ipc --fork bash -ec "$(declare -f become_init); become_init $1"
    ) >>"boot-$1.log" 2>&1 &
    eventually pgrep -P $! -x systemd
    inits[$1]=$(pgrep -P $! -x systemd)
    eventually on "$1" 'systemctl start systemd-journald'
}

# on MACHINE LINE: runs a line as root, in root's home. `sudoedit` applies the machine's /usr/local/bin/edit.
on() { nsenter --target "${inits[$1]}" --mount --net --pid --uts --ipc env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin SUDO_EDITOR=/usr/local/bin/edit bash -ec "cd ~; $2"; }

power_off() {
    on "$1" 'journalctl --no-pager -n 100' >"journal-$1.log" 2>&1 || true
    kill -KILL "${inits[$1]}"
    eventually test ! -e "/proc/${inits[$1]}"
}

remove_machines() {
    for machine in "${!inits[@]}"; do power_off "$machine"; done
    [ ! -e "$cgroups" ] || find "$cgroups" -depth -type d -delete
}
trap remove_machines EXIT
