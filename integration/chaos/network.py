"""One network namespace per host, routed through the shard's own namespace.

The router drops packets silently to make partitions. It can always reach every host itself.
"""

import ctypes
import os
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from schedule import PROXIES, SENTINELS

SERVERS = ("server0", "server1", "server2")
HOSTS = SERVERS + SENTINELS + PROXIES
ADDRESS = {host: f"10.0.{index}.2" for index, host in enumerate(HOSTS)}
ROUTERS = [address.removesuffix("2") + "1" for address in ADDRESS.values()]
UNSHARE = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")


def create() -> None:
    if os.getpid() != 1:
        raise RuntimeError("a shard needs private namespaces; run python3 integration/chaos")
    subprocess.run(["mount", "-n", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    for (host, address), router in zip(ADDRESS.items(), ROUTERS, strict=True):
        _ip([f"netns add {host}", f"link add {host} type veth peer name eth0 netns {host}"])
        _ip([f"addr add {router}/24 dev {host}", f"link set {host} up"])
        _ip(["link set lo up", "link set eth0 up", f"addr add {address}/24 dev eth0"], "-n", host)
        _ip([f"route add default via {router}"], "-n", host)


@contextmanager
def partition(left: Iterable[str], right: list[str], priority: int) -> Iterator[None]:
    """Overlapping partitions need different rule priorities."""
    pairs = [pair for a in left for b in right for pair in ((a, b), (b, a))]
    rules = [f"priority {priority} from {ADDRESS[a]} to {ADDRESS[b]} blackhole" for a, b in pairs]
    _ip(f"rule add {rule}" for rule in rules)
    yield
    _ip(f"rule del {rule}" for rule in rules)


@contextmanager
def inside(host: str) -> Iterator[None]:
    """Sockets and processes that this thread creates in the block belong to the host."""
    with open("/proc/thread-self/ns/net") as home, open(f"/run/netns/{host}") as away:
        _setns(away.fileno())
        try:
            yield
        finally:
            _setns(home.fileno())


def _setns(descriptor: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, 0):
        raise RuntimeError(f"setns: {os.strerror(ctypes.get_errno())}")


def _ip(commands: Iterable[str], *options: str) -> None:
    subprocess.run(["ip", *options, "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)
