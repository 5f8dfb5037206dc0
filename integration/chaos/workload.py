"""Clients on the two proxy hosts, and the history that they record.

The set is a bitmap, so every read can fetch all of it. Under Redis Sentinel there is no proxy: clients ask a
sentinel for the master, verify its role, and ask again after any error.
"""

import itertools
import json
import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from random import Random
from typing import Any, TextIO

from cluster import NAME
from network import inside
from resp import Connection, call, connect
from schedule import PROXIES, SENTINELS

KEY = "members"
# Each host's clients, with timeouts. Patient ones are still connected when a paused process resumes.
CLIENTS = (("add", 1), ("add", 6), ("read", 1), ("read", 6))


class Workload:
    def __init__(self, uses_proxy: bool, history: TextIO, scale: int) -> None:
        self.uses_proxy, self.history, self.scale = uses_proxy, history, scale
        self.values = itertools.count()
        self.lock = threading.Lock()
        self.stop = threading.Event()
        self.last_write = dict.fromkeys(PROXIES, 0.0)

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(len(PROXIES) * len(CLIENTS)) as pool:
            clients = [pool.submit(self._client, host, *client) for host in PROXIES for client in CLIENTS]
            try:
                yield
            finally:
                self.stop.set()
            for client in clients:
                client.result()

    def wrote_since(self, moment: float, excluded: tuple[str, ...] = ()) -> bool:
        return all(start > moment for host, start in self.last_write.items() if host not in excluded)

    def read_final(self, master: str) -> None:
        start = time.monotonic()
        members = ranges(call(master, f"GET {KEY}"))
        self._record({"op": "final", "start": start, "ok": True, "ranges": members})

    def _client(self, host: str, op: str, timeout: float) -> None:
        rng = Random(f"{host} {op} {timeout}")
        value = None
        with inside(host):
            while not self.stop.wait(0.05):
                with suppress(OSError), closing(connect(self._address(rng), timeout * self.scale)) as connection:
                    if not self.uses_proxy and connection.call("ROLE")[0] != "master":
                        continue
                    while not self.stop.wait(rng.uniform(0, 0.2)):
                        # Half of the failed writes are retried. A retry may change nothing on the master.
                        if op == "add" and (value is None or rng.random() < 0.5):
                            value = next(self.values)
                        self._perform(connection, host, value)
                        value = None

    def _address(self, rng: Random) -> str:
        if self.uses_proxy:
            return "127.0.0.1"
        master = call(rng.choice(SENTINELS), f"SENTINEL GET-MASTER-ADDR-BY-NAME {NAME}", 0.3 * self.scale)
        if not master:
            raise OSError("unknown master")
        return str(master[0])

    def _perform(self, connection: Connection, host: str, value: int | None) -> None:
        entry: dict[str, Any] = {"op": "read", "host": host, "start": time.monotonic(), "ok": False}
        try:
            if value is None:
                entry["ranges"] = ranges(connection.call(f"GET {KEY}"))
            else:
                entry.update(op="add", value=value)
                connection.call(f"SETBIT {KEY} {value} 1")
                self.last_write[host] = entry["start"]
            entry["ok"] = True
        finally:
            self._record(entry)

    def _record(self, entry: dict[str, Any]) -> None:
        line = json.dumps(entry | {"end": time.monotonic()}, separators=(",", ":"))
        with self.lock:
            print(line, file=self.history)


def ranges(bitmap: str | None) -> list[tuple[int, int]]:
    data = (bitmap or "").encode("latin-1")
    bits = f"{int.from_bytes(data, 'big'):0{len(data) * 8}b}"
    return [run.span() for run in re.finditer("1+", bits)]
