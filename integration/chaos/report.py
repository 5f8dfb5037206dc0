"""Adds up the shards, formats the table, and decides whether the run passed."""

from collections import Counter
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path

import set_aside
from checker import check, load

TITLES = {"sentinel": "Redis Sentinel", "async": "async", "fence": "async, fenced", "sync": "sync"}
# A longer gap between acknowledged writes, over all clients, is an outage.
OUTAGE_SECONDS = 0.5
# The prefix of the counts of what became of lost writes.
FATE = "  "
ROWS: dict[str, Callable[[Counter[str]], str]] = {
    "Faults": lambda n: f"{n['faults']:,}",
    "Acknowledged writes": lambda n: f"{n['add']:,}",
    "Lost writes": lambda n: f"{n['lost']:,}",
    "Reads": lambda n: f"{n['read']:,}",
    "Stale reads": lambda n: f"{n['stale']:,}",
    "Unacknowledged values read, then lost": lambda n: f"{n['dirty']:,}",
    "Write availability": lambda n: f"{(n['ms'] - n['outage_ms']) / max(n['ms'], 1):.1%}",
    "Outage per fault": lambda n: f"{n['outage_ms'] / 1000 / max(n['faults'], 1):.2f} s",
    "Fault and recovery, mean": lambda n: f"{n['ms'] / 1000 / max(n['faults'], 1):.1f} s",
    "Operator interventions": lambda n: f"{n['interventions']:,}",
    "Single-server failures healed unattended": lambda n: f"{n['healed']} of {n['single']}",
}


def tally(shard: Path) -> Counter[str]:
    history, outcomes = load(shard / "history.jsonl"), load(shard / "outcomes.jsonl")
    verdict = check(history)
    counts: Counter[str] = Counter(op["op"] for op in history if op["ok"])
    counts.update(lost=len(verdict.lost), stale=len(verdict.stale), dirty=len(verdict.dirty))
    counts.update({FATE + fate: count for fate, count in set_aside.outcomes(history, outcomes).items()})
    for name in ("interventions", "single", "healed", "stalled"):
        counts[name] = sum(outcome[name] for outcome in outcomes)
    start, end = outcomes[0]["start"], outcomes[-1]["end"]
    writes = sorted(op["end"] for op in history if op["op"] == "add" and op["ok"] and start < op["end"] < end)
    outage = sum(b - a for a, b in pairwise([start, *writes, end]) if b - a > OUTAGE_SECONDS)
    counts.update(faults=len(outcomes), ms=round((end - start) * 1000), outage_ms=round(outage * 1000))
    return counts


def needed_operator(root: Path, mode: str) -> set[int]:
    outcomes = (outcome for path in root.glob(f"{mode}-*/outcomes.jsonl") for outcome in load(path))
    return {outcome["number"] for outcome in outcomes if outcome["interventions"]}


def table(totals: dict[str, Counter[str]]) -> str:
    rows = [("", [TITLES[mode] for mode in totals])]
    rows += [(title, [cell(counts) for counts in totals.values()]) for title, cell in ROWS.items()]
    fates = sorted({name for counts in totals.values() for name in counts if name.startswith(FATE)})
    rows[4:4] = [(fate, [f"{counts[fate]:,}" for counts in totals.values()]) for fate in fates]
    return "\n".join(f"{title:42}" + "".join(f"{cell:>16}" for cell in cells) for title, cells in rows)


def failures(mode: str, counts: Counter[str]) -> list[str]:
    conditions = {"no writes or no reads were answered": not (counts["add"] and counts["read"])}
    if mode != "sentinel":
        conditions["discarded writes were not set aside"] = counts[FATE + set_aside.UNEXPLAINED] > 0
    if mode == "sync":
        conditions |= {
            "confirmed writes were lost": counts["lost"] > 0,
            "stale reads were served": counts["stale"] > 0,
            "reads returned unconfirmed values": counts["dirty"] > 0,
            "a single-server failure did not heal unattended": counts["healed"] < counts["single"],
            "writes did not resume while one server was unreachable": counts["stalled"] > 0,
        }
    else:
        conditions["no loss was found, so the run does not show that it can find one"] = not counts["lost"]
    return [f"{TITLES[mode]}: {text}" for text, applies in conditions.items() if applies]
