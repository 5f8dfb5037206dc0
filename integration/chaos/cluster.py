"""Configures, starts and breaks the processes of one shard, each in a directory named after its host."""

import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from conditions import Conditions
from network import ADDRESS, HOSTS, SERVERS, inside
from resp import PORT, call
from schedule import PROXIES, SENTINELS, Action

NAME = "chaos"
ADMIN_PORT = 7379
TLS_PORT = 6380


def wait_for(condition: Callable[[], object], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(OSError):
            if condition():
                return True
        time.sleep(0.1)
    return False


class Cluster:
    def __init__(self, mode: str, node: str, server: str, conditions: Conditions) -> None:
        self.mode, self.node, self.server, self.conditions = mode, node, server, conditions
        # The port at which the processes reach each other. Clients always use the plain one.
        self.port = TLS_PORT if conditions.tls else PORT
        self.down_after = 1000 * conditions.scale
        self.timeouts = [f"down-after-milliseconds {self.down_after}", f"failover-timeout {3 * self.down_after}"]
        # Early failovers lose nothing only under sync. The other modes run with the defaults.
        if mode == "sync":
            self.timeouts.append("crash-down-after-milliseconds 100")
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def launch(self) -> None:
        for host in SERVERS + SENTINELS if self.mode == "sentinel" else HOSTS:
            self._configure(host)
            self._start(host, is_restart=False)

    def require_running(self) -> None:
        for host, process in self.processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"{host} exited by itself with status {process.returncode}")

    def back_up(self) -> None:
        """Saves the files that a stale restart returns to."""
        for host in self.processes:
            if host in SERVERS:
                call(host, "SAVE")
            with self.paused(host):
                _replace_tree(host, f"backup/{host}")

    @contextmanager
    def paused(self, host: str) -> Iterator[None]:
        self.processes[host].send_signal(signal.SIGSTOP)
        yield
        self.processes[host].send_signal(signal.SIGCONT)

    @contextmanager
    def hung_disk(self, host: str) -> Iterator[None]:
        self.conditions.set_hung(host, True)
        yield
        self.conditions.set_hung(host, False)

    def request_switchover(self, host: str) -> None:
        """Does not wait for its end, and it may be refused."""
        with suppress(OSError):
            call(host, f"SENTINEL FAILOVER {NAME}")

    def stall(self, host: str) -> None:
        """Does not wait for the stall to end."""
        with suppress(TimeoutError):
            call(host, f"DEBUG SLEEP {self.conditions.stall / 1000}", timeout=0.1)

    @contextmanager
    def stopped(self, host: str, action: Action) -> Iterator[None]:
        self.require_running()
        process = self.processes.pop(host)
        process.send_signal(signal.SIGTERM if action == "shutdown" else signal.SIGKILL)
        process.wait(30)
        yield
        if action == "stale":
            _replace_tree(f"backup/{host}", host)
        elif action == "empty" and host in SERVERS:
            Path(host, "dump.rdb").unlink(missing_ok=True)
            shutil.rmtree(Path(host, "appendonlydir"), ignore_errors=True)
        elif action == "empty":
            shutil.rmtree(host)
            self._configure(host)
        self._start(host, is_restart=True)

    def _configure(self, host: str) -> None:
        Path(host).mkdir()
        if host in PROXIES:
            return
        lines = [f"port {PORT}", "protected-mode no"]
        first = f"{ADDRESS[SERVERS[0]]} {self.port}"
        if host in SERVERS:
            # No snapshot is ever due, but nothing is set aside from a server with `save ""`.
            lines += ["save 86400 1", "shutdown-on-sigterm save now", "repl-diskless-sync-delay 0"]
            lines.append("enable-debug-command yes")
            if self.conditions.aof:
                lines += ["appendonly yes", "shutdown-on-sigterm save now force"]
            if self.mode == "fence":
                lines.append(f"min-replicas-max-lag {3 * self.conditions.scale}")
            if host != SERVERS[0]:
                lines.append(f"replicaof {first}")
        else:
            lines.append(f"sentinel monitor {NAME} {first} 2")
            lines += ["sentinel " + option.replace(" ", f" {NAME} ") for option in self.timeouts]
            if self.mode == "sentinel":
                lines.append(f"sentinel myid {host[-1] * 40}")
            else:
                option = f"fence-isolated-master {NAME} yes" if self.mode == "fence" else f"durability {NAME} {self.mode}"
                lines += [f"admin-port {ADMIN_PORT}", f"sentinel {option}"]
                # A stale restart replaces the data directory with a copy, which is refused by default.
                lines.append("sentinel accept-moved-data yes")
        Path(host, "host.conf").write_text("\n".join(lines) + "\n")

    def _command(self, host: str, is_restart: bool) -> list[str]:
        is_sync = self.mode == "sync"
        files = self.conditions.tls_files() if self.conditions.tls else []
        tls = files and ["--tls-port", str(TLS_PORT), "--tls-replication", "yes", *files]
        if host in SERVERS:
            parked = ["--replicaof", "127.0.0.1", "0"] if is_sync and is_restart else []
            return [self.server, "host.conf", *parked, *tls]
        if host in PROXIES:
            options = ["--sentinel", *(f"{ADDRESS[sentinel]}:{self.port}" for sentinel in SENTINELS)]
            options += files and ["--tls-servers", "--tls-sentinels", *files]
            return [self.node, "proxy", NAME, str(PORT), *options, *(["--require-sync"] if is_sync else [])]
        if self.mode == "sentinel":
            return [*self.conditions.on_disk(host), self.server, "host.conf", "--sentinel", *tls]
        return [*self.conditions.on_disk(host), self.node, "host.conf", *tls]

    def _start(self, host: str, is_restart: bool) -> None:
        with open(f"{host}.log", "ab") as log, inside(host):
            command = self._command(host, is_restart)
            self.processes[host] = subprocess.Popen(command, cwd=host, stdout=log, stderr=log)
        if self.mode == "sentinel" and host in SENTINELS:
            # After a pause, Redis Sentinel does nothing for 30 s. Scale that down like down-after.
            wait_for(lambda: call(host, f"SENTINEL DEBUG tilt-period {self.down_after}"), 10)


def _replace_tree(source: str, target: str) -> None:
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("temp-*"))
