"""Compares the proxy with direct connections and HAProxy. Exits with 1 if a measurement misses its budget."""

import argparse
import os
import resource
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import measure
from group import Group, Launcher

HAPROXY_BUDGET = 0.9
# Connections, pipeline depth, and the least throughput of sync relative to direct.
CASES = ((1, 1, 0.15), (50, 1, 0.30), (1, 16, None), (50, 16, None))
EVENTS = (("Switchover pause", Group.switch_over, 5.0), ("Outage after a crash", Group.crash, 1.2))
IDLE_CONNECTIONS = 10_000
IDLE_MIB = 200
# The proxy keeps 256 for itself, and earlier connections may still be closing.
RESERVED_DESCRIPTORS = 280
MISSED = "MISSED"


def judged(value: float, budget: float | None, is_limit: bool = False) -> str:
    if budget is None:
        return f"{value:.2f}"
    is_met = value <= budget if is_limit else value >= budget
    return f"{value:.2f} ({'<=' if is_limit else '>='} {budget:g}: {'met' if is_met else MISSED})"


def row(title: str, values: list[str], *ratios: str) -> str:
    return (
        f"{title:28}" + "".join(f"{v:>11}" for v in values) + "".join(f"   {r:23}" for r in ratios)
    ).rstrip()


def throughput(launcher: Launcher, groups: list[Group], rounds: int) -> Iterator[str]:
    ports = [groups[0].master, launcher.haproxy(groups[0].master), *(group.proxy for group in groups)]
    yield row("SET per second", ["direct", "HAProxy", "async", "sync"], "async / HAProxy", "sync / direct")
    for connections, pipeline, budget in CASES:
        direct, haproxy, plain, sync = rates = measure.throughput(ports, connections, pipeline, rounds)
        ratios = judged(plain / haproxy, HAPROXY_BUDGET), judged(sync / direct, budget)
        yield row(f"connections {connections}, pipeline {pipeline}", [f"{r:,.0f}" for r in rates], *ratios)


def interruptions(groups: list[Group], rounds: int) -> Iterator[str]:
    yield row("Milliseconds", ["async", "sync"], "sync / async")
    for title, event, budget in EVENTS:
        turns = [[measure.interruption(group, event) for group in groups] for _ in range(rounds)]
        samples = list(zip(*turns, strict=True))
        plain, sync = (median(gaps) for gaps in samples)
        yield row(title, [f"{plain:.1f}", f"{sync:.1f}"], judged(sync / plain, budget, is_limit=True))
        yield row("  range", [f"{min(gaps):.0f}-{max(gaps):.0f}" for gaps in samples])


def memory(groups: list[Group], descriptors: int) -> Iterator[str]:
    count = min(IDLE_CONNECTIONS, (descriptors - RESERVED_DESCRIPTORS) // 2)
    sizes = [measure.idle_memory(group, count) for group in groups]
    yield row("Resident MiB", ["async", "sync"], f"larger, per {IDLE_CONNECTIONS:,}")
    verdict = judged(max(sizes) * IDLE_CONNECTIONS / count, IDLE_MIB, is_limit=True)
    yield row(f"{count:,} idle connections", [f"{size:.1f}" for size in sizes], verdict)
    if count < IDLE_CONNECTIONS:
        yield f"The last column is extrapolated: each connection needs two of {descriptors:,} descriptors."


def results(launcher: Launcher, rounds: int) -> Iterator[str]:
    descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    groups = [Group(launcher, mode) for mode in ("async", "sync")]
    for group in groups:
        group.settle()
    for table in (
        throughput(launcher, groups, rounds),
        interruptions(groups, rounds),
        memory(groups, descriptors),
    ):
        yield ""
        yield from table


def program(name: str) -> str:
    return os.path.abspath(
        shutil.which(name) or sys.exit(f"Cannot run {name}: install it or correct the path.")
    )


def main() -> int:
    parser = argparse.ArgumentParser(prog="integration/proxy_bench", description=__doc__)
    parser.add_argument("--node", type=program, required=True, help="a release build of sentinel-node")
    parser.add_argument(
        "--server", type=program, default="redis-server", help="Redis 7.0 or later, or Valkey"
    )
    parser.add_argument("--rounds", type=int, default=5, help="samples per median (default: 5)")
    args = parser.parse_args()
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")
    for tool in "haproxy", "redis-benchmark":
        program(tool)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    root, missed = Path(tempfile.mkdtemp(prefix="proxy-bench-")), False
    print(
        f"Medians of {args.rounds}, two replicas, {args.server}; logs stay in {root} on failure", flush=True
    )
    with ExitStack() as cleanup:
        for line in results(Launcher(args.node, args.server, root, cleanup), args.rounds):
            print(line, flush=True)
            missed |= MISSED in line
    if not missed:
        shutil.rmtree(root)
    return int(missed)


if __name__ == "__main__":
    sys.exit(main())
