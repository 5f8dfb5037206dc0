"""Three servers, three sentinels and a proxy on loopback."""

import json
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
NAME = "bench"


def wait_for(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + 40
    while time.monotonic() < deadline:
        with suppress(OSError):
            if condition():
                return
        time.sleep(0.05)
    raise RuntimeError(f"timed out waiting for {what}")


def connect(port: int) -> socket.socket:
    return socket.create_connection((HOST, port), 10)


def expect_ok(connection: socket.socket, command: str = "SET probe 1") -> None:
    connection.sendall(f"{command}\r\n".encode())
    with connection.makefile("rb") as replies:
        if (reply := replies.readline()) != b"+OK\r\n":
            raise OSError(f"{command}: {reply!r}")


def accepts(port: int, command: str = "SET probe 1") -> bool:
    with connect(port) as connection:
        expect_ok(connection, command)
    return True


@dataclass
class Launcher:
    """Owns the ports and processes of a run."""

    node: str
    server: str
    root: Path
    cleanup: ExitStack
    processes: dict[int, subprocess.Popen[bytes]] = field(default_factory=dict)

    def port(self) -> int:
        """A bound socket that does not listen keeps outgoing connections off the port during a restart."""
        holder = self.cleanup.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind((HOST, 0))
        return int(holder.getsockname()[1])

    def start(self, port: int, command: list[str], config: str = "") -> None:
        directory = self.root / str(port)
        directory.mkdir(exist_ok=True)
        (directory / "bench.conf").write_text(config + "\n")
        with open(directory / "log", "ab") as log:
            process = subprocess.Popen(command, cwd=directory, stdout=log, stderr=log)
        self.processes[port] = self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)

    def haproxy(self, master: int) -> int:
        port = self.port()
        lines = ["global", "maxconn 1000", "listen redis", "mode tcp", f"bind {HOST}:{port}"]
        lines += [f"timeout {side} 60s" for side in ("connect", "client", "server")]
        lines.append(f"server master {HOST}:{master}")
        self.start(port, ["haproxy", "-db", "-f", "bench.conf"], "\n".join(lines))
        wait_for(lambda: accepts(port), "HAProxy")
        return port


class Group:
    def __init__(self, launcher: Launcher, mode: str) -> None:
        self.launcher, self.mode = launcher, mode
        self.servers, self.sentinels, self.admins = ([launcher.port() for _ in range(3)] for _ in range(3))
        self.master, self.proxy = self.servers[0], launcher.port()
        self._start_server(self.master, None)
        wait_for(lambda: accepts(self.master), "the master")
        for port in self.servers[1:]:
            self._start_server(port, self.master)
        for port, admin in zip(self.sentinels, self.admins, strict=True):
            lines = [
                f"bind {HOST}\nport {port}\nadmin-port {admin}",
                f"sentinel monitor {NAME} {HOST} {self.master} 2",
                f"sentinel down-after-milliseconds {NAME} 1000",
                f"sentinel durability {NAME} {mode}",
            ]
            launcher.start(port, [launcher.node, "bench.conf"], "\n".join(lines))
        options = ["--require-sync"] if mode == "sync" else []
        options += ["--sentinel", *(f"{HOST}:{port}" for port in self.sentinels)]
        launcher.start(self.proxy, [launcher.node, "proxy", NAME, str(self.proxy), *options])

    def settle(self) -> None:
        wait_for(self._is_healthy, f"a healthy {self.mode} group")
        self.master = self.current_master()

    def current_master(self) -> int:
        return int(str(_why(self.admins[0])["address"]).rpartition(":")[2])

    def crash(self) -> None:
        self.launcher.processes[self.master].kill()

    def switch_over(self) -> None:
        accepts(self.sentinels[0], f"SENTINEL FAILOVER {NAME}")

    def restart_dead(self) -> None:
        for port in self.servers:
            if self.launcher.processes[port].poll() is not None:
                self._start_server(port, port if self.mode == "sync" else self.current_master())

    def _start_server(self, port: int, source: int | None) -> None:
        config = f'bind {HOST}\nport {port}\nsave ""\nmaxclients 11000\nrepl-diskless-sync-delay 0'
        role = ["--replicaof", HOST, str(source)] if source else []
        self.launcher.start(port, [self.launcher.server, "bench.conf", *role], config)

    def _is_healthy(self) -> bool:
        for why in map(_why, self.admins):
            if why["state"] != "healthy" or not why["can_fail_over"]:
                return False
            if self.mode == "sync" and why["durability"]["state"] != "healthy":
                return False
        with connect(self.current_master()) as connection, connection.makefile("rb") as replies:
            expect_ok(connection)
            connection.sendall(b"WAIT 2 100\r\n")
            return replies.readline() == b":2\r\n" and accepts(self.proxy)


def _why(admin: int) -> Any:
    with closing(HTTPConnection(HOST, admin, timeout=5)) as connection:
        connection.request("GET", f"/v1/masters/{NAME}/why")
        response = connection.getresponse()
        if response.status != 200:
            raise OSError(response.reason)
        return json.load(response)
