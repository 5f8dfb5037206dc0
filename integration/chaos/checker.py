"""Finds anomalies in a client history. It knows nothing about modes, faults or servers.

Clients add unique integers to one set and read the whole set. A history has one JSON object per line, with
`start` and `end` on one monotonic clock:

    {"op": "add", "value": 7, "ok": true, ...}       if `ok` is false, the outcome is unknown
    {"op": "read", "ranges": [[0, 5], [6, 8]], ...}  half-open ranges of the members
    {"op": "final", "ranges": [[0, 8]], ...}         read from the master after all clients have stopped

Once a client has been told of a value, every later read must contain it. A value that the final read lacks
counts once, as lost or dirty, and not again for each read in between. Sets are bit masks here.

To list the anomalies of a recorded run: python3 integration/chaos/checker.py history.jsonl
"""

import json
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Operation = dict[str, Any]


@dataclass
class Verdict:
    lost: list[int]
    """Acknowledged values that the final read lacks."""
    dirty: list[int]
    """Values that were read, but were either never written, or unacknowledged and then rolled back."""
    stale: list[float]
    """Start times of reads that lack a value which had already been acknowledged or read."""


def load(path: Path) -> list[Operation]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def check(history: list[Operation]) -> Verdict:
    finals = [op for op in history if op["op"] == "final"]
    if len(finals) != 1:
        raise ValueError("the history needs exactly one final read")
    final = _mask(finals[0])
    attempted = acknowledged = seen = 0
    for op in history:
        if op["op"] == "add":
            attempted |= _mask(op)
            acknowledged |= _mask(op) if op["ok"] else 0
        elif op["ok"]:
            seen |= _mask(op)
    return Verdict(
        lost=_members(acknowledged & ~final),
        dirty=_members(seen & ~acknowledged & ~(final & attempted)),
        stale=_stale([op for op in history if op["ok"]], final),
    )


def _stale(answered: list[Operation], final: int) -> list[float]:
    pending = sorted(answered, key=lambda op: -op["end"])
    known = 0
    stale = []
    for read in sorted((op for op in answered if op["op"] == "read"), key=lambda op: op["start"]):
        while pending and pending[-1]["end"] < read["start"]:
            known |= _mask(pending.pop())
        if known & final & ~_mask(read):
            stale.append(read["start"])
    return stale


def _mask(op: Operation) -> int:
    if op["op"] == "add":
        return 1 << int(op["value"])
    return sum((1 << int(end)) - (1 << int(start)) for start, end in op["ranges"])


def _members(mask: int) -> list[int]:
    return [value for value, bit in enumerate(reversed(f"{mask:b}")) if bit == "1"]


if __name__ == "__main__":
    verdict = check(load(Path(sys.argv[1])))
    print(verdict)
    sys.exit(verdict != Verdict([], [], []))
