"""Measures throughput, interruptions and memory. Compared cases take turns, so that noise affects them alike."""

import csv
import resource
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from itertools import pairwise
from pathlib import Path
from statistics import median

from group import HOST, Group, connect, expect_ok, wait_for

SAMPLE_SECONDS = 0.4


def throughput(ports: list[int], connections: int, pipeline: int, rounds: int) -> list[float]:
    """Median requests per second for each port. An uncounted first run sizes the samples."""

    def rate(port: int, requests: float) -> float:
        batch = connections * pipeline
        count = max(1, round(requests / batch)) * batch
        command = (
            f"redis-benchmark -h {HOST} -p {port} -t set -c {connections} -P {pipeline} -n {count} --csv"
        )
        output = subprocess.check_output(command.split(), text=True, timeout=60)
        return float(next(csv.DictReader(output.splitlines()))["rps"])

    rates = {port: [rate(port, (500 + 50 * connections) * pipeline)] for port in ports}
    for turn in range(rounds):
        first = turn % len(ports)
        for port in ports[first:] + ports[:first]:
            rates[port].append(rate(port, median(rates[port]) * SAMPLE_SECONDS))
    return [median(rates[port][1:]) for port in ports]


def interruption(group: Group, event: Callable[[Group], None]) -> float:
    """The longest gap, in milliseconds, for a client that writes through the proxy every millisecond."""
    replies: list[float] = []
    stop = threading.Event()

    def write() -> None:
        while not stop.wait(0.001):
            with suppress(OSError), connect(group.proxy) as connection:
                while not stop.wait(0.001):
                    expect_ok(connection)
                    replies.append(time.monotonic())

    group.settle()
    writer = threading.Thread(target=write)
    writer.start()
    try:
        wait_for(lambda: len(replies) > 50, "writes")
        first = len(replies) - 1
        event(group)
        wait_for(lambda: group.current_master() != group.master, "a new master")
        enough = len(replies) + 100
        wait_for(lambda: len(replies) > enough, "writes to resume")
    finally:
        stop.set()
        writer.join()
    group.restart_dead()
    return 1000 * max(later - earlier for earlier, later in pairwise(replies[first:]))


def idle_memory(group: Group, count: int) -> float:
    """The proxy's resident MiB, with connections that have each been served one command."""
    group.settle()
    with ExitStack() as connections:
        for _ in range(count):
            expect_ok(connections.enter_context(connect(group.proxy)))
        pages = Path(f"/proc/{group.launcher.processes[group.proxy].pid}/statm").read_text().split()[1]
    return int(pages) * resource.getpagesize() / 2**20
