"""The network and disks under a shard. The syntax is that of `make parity`, and the helpers are shared with it."""

import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
HELPERS = ROOT / "integration/conditions"
CERTIFICATES = ROOT / "sentinel-node/src/tls/testdata"
TLS_FILES = {"tls-cert-file": "ec.crt", "tls-key-file": "ec.key", "tls-ca-cert-file": "ca.crt"}
SYNTAX = "rtt=MS, loss=PERCENT, fsync=MS, hung-disk, stall=MS, tls, aof or none, separated by commas"
# Without --conditions, each shard has one of these.
MIXED = ("none", "aof", "tls", "aof,tls", "rtt=70,tls")


@dataclass(frozen=True)
class Conditions:
    rtt: int = 0
    loss: int = 0
    fsync: int = 0
    stall: int = 0
    hung_disk: bool = False
    tls: bool = False
    aof: bool = False

    @property
    def scale(self) -> int:
        """Timeouts are five times longer on slow infrastructure, for which down-after must be 5 s."""
        return 1 if self == Conditions(tls=self.tls, aof=self.aof) else 5

    def start_link(self, routers: list[str]) -> subprocess.Popen[bytes] | None:
        """The link lasts as long as the returned process."""
        if not self.rtt and not self.loss:
            return None
        options = [f"--rtt={self.rtt}", f"--loss={self.loss}", "--direct", *routers]
        command = [sys.executable, str(HELPERS / "slow_link.py"), "10.0.0.0/16", *options]
        relay = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if not relay.stdout or relay.stdout.readline() != b"ready\n":
            raise RuntimeError("cannot create a slow link: is /dev/net/tun available?")
        return relay

    def on_disk(self, host: str) -> list[str]:
        """The prefix of a command that runs on this host's disk, which works at first."""
        if not self.fsync and not self.hung_disk:
            return []
        library, control = Path("slow_disk.so").resolve(), Path(f"{host}.disk").resolve()
        if not library.exists():
            subprocess.run(["cc", "-shared", "-fPIC", "-o", library, HELPERS / "slow_disk.c", "-ldl"], check=True)
        self.set_hung(host, False)
        return ["env", f"LD_PRELOAD={library}", f"SLOW_DISK={control}"]

    def set_hung(self, host: str, is_hung: bool) -> None:
        Path(f"{host}.disk").write_text("hung" if is_hung else str(self.fsync))

    def tls_files(self) -> list[str]:
        pairs = ((f"--{option}", str(CERTIFICATES / name)) for option, name in TLS_FILES.items())
        return [word for pair in pairs for word in pair]


def parse(text: str) -> Conditions:
    numbers = dict.fromkeys(("rtt", "loss", "fsync", "stall"), 0)
    parts = text.split(",")
    for part in parts:
        name, _, value = part.partition("=")
        if name in numbers and value.isdecimal():
            numbers[name] = int(value)
        elif part not in ("hung-disk", "tls", "aof", "none"):
            raise ValueError(f"unknown condition '{part}': use {SYNTAX}")
    rtt, loss, fsync, stall = numbers.values()
    return Conditions(rtt, loss, fsync, stall, "hung-disk" in parts, "tls" in parts, "aof" in parts)
