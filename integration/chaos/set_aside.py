"""Finds out, after each fault, what became of the acknowledged writes that the master now lacks."""

import re
import shutil
import socket
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from checker import Operation
from cluster import Cluster, wait_for
from health import admin
from network import SERVERS
from resp import Connection, call
from schedule import CRASHES, SENTINELS, Action
from workload import KEY, ranges

SAVED = "In a copy"
ERASED = "On a server that the fault erased"
UNEXPLAINED = "Not saved, without a reason"


class Copies:
    """Reads each copy and each failed attempt once."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.files: set[str] = set()
        self.attempts: set[int] = set()
        self.erasures: list[dict[str, Any]] = []

    @contextmanager
    def stopped(self, host: str, action: Action) -> Iterator[None]:
        """Stops a process, and notes what a server had if that erases it."""
        erasing = ("stale", "empty") if self.cluster.conditions.aof else CRASHES
        is_erased = host in SERVERS and action in erasing
        start, members = time.monotonic(), []
        if is_erased:
            with suppress(OSError):
                members = ranges(call(host, f"GET {KEY}"))
        with self.cluster.stopped(host, action):
            if is_erased:
                self.erasures.append({"start": start, "end": time.monotonic(), "members": members})
            yield

    def after(self, master: str) -> dict[str, Any]:
        """The evidence for `outcomes`."""
        read_at, members = time.monotonic(), ranges(call(master, f"GET {KEY}"))
        copied: list[tuple[int, int]] = []
        for file in Path().glob("sentinel*/raft-*/set-aside/*"):
            if file.name not in self.files and file.suffix in (".resp", ".rdb"):
                self.files.add(file.name)
                copied += _tail(file) if file.suffix == ".resp" else _snapshot(file, self.cluster.server)
        attempts = [] if self.cluster.mode == "sentinel" else admin(SENTINELS[0], "set-aside")
        reasons = [a["reason"] for a in attempts if a["reason"] and a["number"] not in self.attempts]
        self.attempts.update(attempt["number"] for attempt in attempts)
        erasures, self.erasures = self.erasures, []
        rest = f"Not saved: {reasons[0]}" if reasons else UNEXPLAINED
        return {"read_at": read_at, "members": members, "copied": copied, "erasures": erasures, "rest": rest}


def outcomes(history: list[Operation], evidence: list[dict[str, Any]]) -> Counter[str]:
    """Counts each write once, for the fault after which it was first missing."""
    pending = [op for op in history if op["op"] == "add" and op["ok"]]
    counts: Counter[str] = Counter()
    for fault in evidence:
        lost = {op["value"] for op in pending if op["end"] < fault["read_at"]} - _values(fault["members"])
        copied, erased = _values(fault["copied"]), set()
        for erasure in fault["erasures"]:
            # A write can arrive between the last read of a server and its end.
            late = (op for op in pending if op["start"] < erasure["end"] and op["end"] > erasure["start"])
            erased |= _values(erasure["members"]) | {op["value"] for op in late}
        counts.update(SAVED if value in copied else ERASED if value in erased else fault["rest"] for value in lost)
        pending = [op for op in pending if op["value"] not in lost]
    return counts


def _values(spans: list[tuple[int, int]]) -> set[int]:
    return {value for span in spans for value in range(*span)}


def _tail(file: Path) -> list[tuple[int, int]]:
    values = re.findall(rf"\r\n{KEY}\r\n\$\d+\r\n(\d+)\r\n".encode(), file.read_bytes())
    return [(int(value), int(value) + 1) for value in values]


def _snapshot(file: Path, server: str) -> list[tuple[int, int]]:
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(file, Path(directory, "dump.rdb"))
        command = [server, "--port", "0", "--unixsocket", "socket", "--save", ""]
        with subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL) as spare:
            try:
                if not wait_for(lambda: _ask(directory, "PING") == "PONG", 30):
                    raise RuntimeError(f"no server can load {file}")
                return ranges(_ask(directory, f"GET {KEY}"))
            finally:
                spare.kill()


def _ask(directory: str, command: str) -> Any:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(f"{directory}/socket")
        return Connection(connection).call(command)
