"""Runs the same random faults against Redis Sentinel, async (also fenced) and sync, and checks the clients' histories.

Each shard is a group of three servers, three sentinels and two proxies in its own network namespaces. The
seed fixes the faults, but not the timing of the processes. All shards share the disk of TMPDIR.
"""

import argparse
import json
import math
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import conditions
import report
from cluster import wait_for
from network import UNSHARE

FAULTS_PER_SHARD = 40
MAX_SHARDS = len(conditions.MIXED)


def program(name: str) -> str:
    path = shutil.which(name)
    if not path:
        raise argparse.ArgumentTypeError(f"{name} is not an executable program")
    return os.path.abspath(path)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="integration/chaos", description=__doc__)
    add = parser.add_argument
    add("--node", type=program, required=True, help="the sentinel-node binary")
    add("--server", type=program, default="redis-server", help="Redis 7.0 or later, or Valkey")
    add("--faults", type=int, default=200, help="faults per mode (default: 200)")
    add("--seed", type=int, default=1, help="selects the faults (default: 1)")
    add("--modes", nargs="+", choices=report.TITLES, default=list(report.TITLES))
    add("--shards", type=int, help=f"concurrent groups per mode (default: up to {MAX_SHARDS})")
    add("--conditions", default="mixed", help=f"{conditions.SYNTAX} (default: mixed, a different one per shard)")
    add("--keep", action="store_true", help="keep logs and histories even if the run passes")
    args = parser.parse_args()
    args.mix = conditions.MIXED if args.conditions == "mixed" else (args.conditions,)
    try:
        conditions.parse(args.mix[0])
    except ValueError as error:
        parser.error(str(error))
    if args.shards is None:
        args.shards = min(MAX_SHARDS, math.ceil(args.faults / FAULTS_PER_SHARD))
    if not 1 <= args.shards <= args.faults:
        parser.error("there must be at least one shard, and one fault per shard")
    return args


def deal(faults: int, shards: list[str]) -> list[list[int]]:
    """Each shard's fault numbers. Slow shards get fewer, so that all end at about the same time."""
    scales = [conditions.parse(text).scale for text in shards]
    hands: list[list[int]] = [[] for _ in shards]
    for number in range(faults):
        hands[min(range(len(shards)), key=lambda index: len(hands[index]) * scales[index])].append(number)
    return hands


def require_namespaces() -> None:
    try:
        subprocess.run([*UNSHARE, "ip", "link", "add", "type", "veth"], check=True)
    except (OSError, subprocess.CalledProcessError):
        sys.exit("Cannot create network namespaces. Run as root on Linux, with unshare and iproute2.")


def start(directory: Path, job: dict[str, object]) -> subprocess.Popen[bytes]:
    directory.mkdir()
    (directory / "job.json").write_text(json.dumps(job))
    (directory / "outcomes.jsonl").touch()
    script = str(Path(__file__).resolve().with_name("shard.py"))
    command = ["setpriv", "--pdeathsig", "KILL", *UNSHARE, sys.executable, script]
    with open(directory / "faults.log", "wb") as log:
        return subprocess.Popen(command, cwd=directory, stdout=log, stderr=log)


def main() -> int:
    args = arguments()
    require_namespaces()
    root, began = Path(tempfile.mkdtemp(prefix="chaos-")), time.monotonic()
    print(f"Seed {args.seed}, {args.faults} faults per mode, {args.server}, conditions: {args.conditions}")
    print(f"Logs are in {root}", flush=True)
    totals: dict[str, Counter[str]] = {mode: Counter() for mode in args.modes}
    shards = []
    mix = [args.mix[index % len(args.mix)] for index in range(args.shards)]
    # A mode needs two cores. With fewer, TLS handshakes outlast the timeout of 1 s, and servers fail without a fault.
    modes, at_once = list(totals), max(1, len(os.sched_getaffinity(0)) // 2)
    for first in range(0, len(modes), at_once):
        for mode in modes[first : first + at_once]:
            for index, numbers in enumerate(deal(args.faults, mix)):
                directory = root / f"{mode}-{index}"
                job = vars(args) | {"mode": mode, "numbers": numbers, "conditions": mix[index]}
                shards.append((mode, directory, start(directory, job)))
        while not wait_for(lambda: all(process.poll() is not None for _, _, process in shards), 60):
            done = sum(path.read_text().count("\n") for path in root.glob("*/outcomes.jsonl"))
            print(f"{done} of {args.faults * len(totals)} faults done", flush=True)
    failures = []
    for mode, directory, process in shards:
        if process.returncode:
            failures.append(f"{directory.name} stopped early and is not counted; see {directory}/faults.log")
        else:
            totals[mode].update(report.tally(directory))
    failures += [failure for mode, counts in totals.items() for failure in report.failures(mode, counts)]
    print(f"\n{report.table(totals)}\n")
    worse = report.needed_operator(root, "async") - report.needed_operator(root, "sentinel")
    if worse and "sentinel" in totals:
        print(f"After faults {sorted(worse)}, async needed an operator and Redis Sentinel did not. The logs are kept.")
        args.keep = True
    print(*failures, f"{'FAILED' if failures else 'Passed'} in {time.monotonic() - began:.0f} s", sep="\n")
    if not failures and not args.keep:
        shutil.rmtree(root)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
