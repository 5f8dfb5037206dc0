"""Draws faults from a seed. Targets are roles, so one schedule fits every mode.

Each fault begins in a healthy group and erases the memory of at most one server, because a confirmed write
has only two copies. A sentinel loses its files only while nothing else fails, so the Raft log survives.
"""

from dataclasses import dataclass, replace
from random import Random
from typing import Literal

REPLICAS = ("replica0", "replica1")
SERVER_ROLES = ("master", *REPLICAS)
SENTINELS = ("sentinel0", "sentinel1", "sentinel2")
PROXIES = ("proxy0", "proxy1")
ROLES = SERVER_ROLES + SENTINELS + PROXIES

# `isolate` separates its targets from all other hosts; `cut` separates the first target from the others.
# `kill`, `stale` and `empty` send SIGKILL, and restart with the current files, a backup, or no data.
# `shutdown` restarts a server with all of its data. `switchover` sends SENTINEL FAILOVER to its target.
Action = Literal["isolate", "cut", "pause", "kill", "stale", "empty", "shutdown", "switchover"]
CRASHES: tuple[Action, ...] = ("kill", "stale", "empty")
FAILURES: tuple[Action, ...] = ("isolate", "pause", *CRASHES)


@dataclass(frozen=True)
class Step:
    action: Action
    targets: tuple[str, ...]
    start: float
    seconds: float


@dataclass(frozen=True)
class Fault:
    steps: tuple[Step, ...]
    single_server: bool = False
    outlasts_recovery: bool = False
    """The fault is not repaired until the clients outside it can write again."""


def draw(seed: int, count: int) -> list[Fault]:
    rng = Random(seed)
    kinds = (_server, _quick_restart, _stranded, _partition, _bystander, _lagging, _restarts, _combined, _planned)
    # The first fault is one that loses asynchronous writes, so even a short run tests the checker.
    chosen = [_stranded, *rng.choices(kinds, (22, 8, 8, 8, 10, 8, 5, 18, 13), k=count - 1)]
    return [kind(rng) for kind in chosen]


def _step(rng: Random, action: Action, *targets: str, start: float = 0) -> Step:
    return Step(action, targets, round(start, 2), round(rng.uniform(1, 5), 2))


def _server(rng: Random) -> Fault:
    step = _step(rng, rng.choice(FAILURES), rng.choices(SERVER_ROLES, (4, 1, 1))[0])
    return Fault((step,), single_server=True, outlasts_recovery=True)


def _quick_restart(rng: Random) -> Fault:
    """A server returns before or during the failover."""
    step = replace(_server(rng).steps[0], action=rng.choice(CRASHES), seconds=round(rng.uniform(0, 1.5), 2))
    return Fault((step,), single_server=True)


def _stranded(rng: Random) -> Fault:
    """A proxy and its clients stay with the old master, sometimes with a sentinel."""
    side = ("master", rng.choice(PROXIES), *rng.sample(SENTINELS, rng.randint(0, 1)))
    return Fault((_step(rng, "isolate", *side),), outlasts_recovery=True)


def _partition(rng: Random) -> Fault:
    actions: tuple[Action, ...] = ("isolate", "cut")
    return Fault((_step(rng, rng.choice(actions), *rng.sample(ROLES, rng.randint(2, 5))),))


def _bystander(rng: Random) -> Fault:
    return Fault((_step(rng, rng.choice(FAILURES), rng.choice(SENTINELS + PROXIES)),))


def _lagging(rng: Random) -> Fault:
    """The master fails while only one replica has its latest writes; that replica may be unreachable."""
    behind, ahead = rng.sample(REPLICAS, 2)
    steps = (
        _step(rng, "cut", "master", behind),
        _step(rng, rng.choice(FAILURES), "master", start=0.8),
        _step(rng, "isolate", ahead, start=0.8),
    )
    return Fault(steps[: rng.randint(2, 3)])


def _restarts(rng: Random) -> Fault:
    """Several servers restart together, which may need an operator."""
    crashed, *saved = rng.sample(SERVER_ROLES, rng.randint(2, 3))
    return Fault((_step(rng, rng.choice(CRASHES), crashed), *(_step(rng, "shutdown", s) for s in saved)))


def _combined(rng: Random) -> Fault:
    """Other processes and links fail around the time of a failover."""
    steps = [_step(rng, rng.choice(FAILURES), "master", start=0.5)]
    for role in rng.sample(ROLES[1:], rng.randint(1, 3)):
        is_last_copy = role in REPLICAS and any(
            step.action in CRASHES and step.targets[0] in SERVER_ROLES for step in steps
        )
        actions: tuple[Action, ...] = ("isolate", "pause", "shutdown" if is_last_copy else "kill")
        steps.append(_step(rng, rng.choice(actions), role, start=rng.uniform(0, 2.5)))
    if rng.random() < 0.3:
        steps.append(replace(_partition(rng).steps[0], start=round(rng.uniform(0, 2.5), 2)))
    return Fault(tuple(steps))


def _planned(rng: Random) -> Fault:
    """A switchover: alone, while a replica is unreachable, or with a failure in the middle of it."""
    order = _step(rng, "switchover", rng.choice(SENTINELS), start=2)
    missing = replace(_step(rng, rng.choice(FAILURES), rng.choice(REPLICAS)), seconds=5)
    during = _step(rng, rng.choice(("isolate", "pause", "kill")), rng.choice(ROLES), start=rng.uniform(2, 2.03))
    return Fault(rng.choice(((order,), (missing, order), (order, during))))
