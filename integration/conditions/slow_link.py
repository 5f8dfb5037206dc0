"""Delays and drops the packets of a private network namespace, on kernels with or without netem.

Routing rules send each packet between two addresses of the network through a TUN device. This program returns
it to the kernel, unchanged, after half the round trip. It prints one line when the link is ready, and exits
when its standard input closes.
"""

import argparse
import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque
from contextlib import suppress
from pathlib import Path
from random import Random

DEVICE = "slow0"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
MAX_PACKET = 65536


def create(network: str, direct: list[str]) -> int:
    if subprocess.check_output(["ip", "route", "show", "table", "all", "default"]):
        sys.exit("This changes the routing rules. Run it in a private network namespace: unshare --net")
    tun = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    for device in ("all", DEVICE):
        for setting, value in (("route_localnet", "1"), ("accept_local", "1"), ("rp_filter", "0")):
            Path("/proc/sys/net/ipv4/conf", device, setting).write_text(value)
    commands = [
        "link set lo up",
        f"link set {DEVICE} txqueuelen 10000 up",
        f"route add default dev {DEVICE} table 100",
        # Priorities below 1000 are left for partitions.
        f"rule add priority 1000 iif {DEVICE} goto 1003",
        *(f"rule add priority 1001 {end} {address} goto 1003" for address in direct for end in ("from", "to")),
        f"rule add priority 1002 from {network} to {network} lookup 100",
        "rule add priority 1003 lookup local",
        "rule del priority 0",
    ]
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)
    return tun


def relay(tun: int, delay: float, loss: float) -> None:
    rng = Random(1)
    queue: deque[tuple[float, bytes]] = deque()
    while True:
        wait = max(0, queue[0][0] - time.monotonic()) if queue else None
        if 0 in select.select([tun, 0], [], [], wait)[0]:
            return
        with suppress(BlockingIOError):
            for _ in range(64):
                packet = os.read(tun, MAX_PACKET)
                if rng.random() >= loss:
                    queue.append((time.monotonic() + delay, packet))
        while queue and queue[0][0] <= time.monotonic():
            os.write(tun, queue.popleft()[1])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("network", help="the addresses between which packets are delayed")
    parser.add_argument("--direct", nargs="*", default=[], help="addresses that are not affected")
    parser.add_argument("--rtt", type=int, default=0, help="round trip in milliseconds")
    parser.add_argument("--loss", type=int, default=0, help="percentage of packets dropped, each way")
    args = parser.parse_args()
    tun = create(args.network, args.direct)
    print("ready", flush=True)
    relay(tun, args.rtt / 2000, args.loss / 100)


if __name__ == "__main__":
    main()
