"""Runs part of the schedule against one group, as process 1 of private namespaces.

In its working directory it reads job.json, and writes history.jsonl and outcomes.jsonl. When it exits, the
kernel ends all of its processes and removes its network.
"""

import itertools
import json
import time
from contextlib import AbstractContextManager, ExitStack, nullcontext
from pathlib import Path
from typing import Any

import conditions
import network
from cluster import Cluster, wait_for
from health import Held, Unhealthy, healthy_master, intervene
from schedule import SENTINELS, SERVER_ROLES, Fault, Step, draw
from set_aside import Copies
from workload import Workload

# Seconds until the operator acts: on a group that does not heal, and on one that asks for a decision.
PATIENCE = 40
HOLD_PATIENCE = 5
MAX_INTERVENTIONS = 3
FAULTS_PER_BACKUP = 5


def log(text: str) -> None:
    print(f"{time.strftime('%T')} {time.monotonic():.3f} {text}", flush=True)


class Shard:
    def __init__(self, cluster: Cluster, workload: Workload) -> None:
        self.cluster, self.workload = cluster, workload
        self.master = network.SERVERS[0]
        self.copies = Copies(cluster)
        self.scale = cluster.conditions.scale
        self.turns = itertools.cycle(zip(network.SERVERS, SENTINELS, strict=True))

    def run(self, number: int, fault: Fault) -> dict[str, Any]:
        log(f"fault {number}; master is {self.master}; {fault}")
        start = time.monotonic()
        with self._infrastructure(fault):
            recovered = self._inject(fault)
        interventions = 0
        while not self.heals():
            if interventions == MAX_INTERVENTIONS:
                raise RuntimeError("the operator could not repair the group")
            interventions += 1
            try:
                log(f"operator keeps {intervene(self.cluster)}")
            except OSError as error:
                log(f"operator is refused: {error}")
        return {
            "number": number,
            "start": start,
            "end": time.monotonic(),
            "interventions": interventions,
            "single": fault.single_server,
            "healed": fault.single_server and recovered and not interventions,
            "stalled": not recovered,
        } | self.copies.after(self.master)

    def heals(self) -> bool:
        start = last_unheld = time.monotonic()
        while True:
            time.sleep(0.3)
            self.cluster.require_running()
            try:
                self.master = healthy_master(self.cluster.mode)
                if not self.workload.wrote_since(max(start, time.monotonic() - 0.5 * self.scale)):
                    raise Unhealthy("some clients cannot write")
                return True
            except OSError as problem:
                now = time.monotonic()
                if not isinstance(problem, Held):
                    last_unheld = now
                if now > min(start + PATIENCE, last_unheld + HOLD_PATIENCE * self.scale):
                    log(f"not healed: {problem}")
                    return False

    def _infrastructure(self, fault: Fault) -> AbstractContextManager[None]:
        """Hosts take turns to stall, and to have a hung disk. A disk hangs only while no other sentinel is affected."""
        server, sentinel = next(self.turns)
        if self.cluster.conditions.stall:
            self.cluster.stall(server)
        spares_sentinels = all(target in SERVER_ROLES for step in fault.steps for target in step.targets)
        if self.cluster.conditions.hung_disk and spares_sentinels:
            log(f"  the disk of {sentinel} hangs")
            return self.cluster.hung_disk(sentinel)
        return nullcontext()

    def _inject(self, fault: Fault) -> bool:
        """Applies and repairs each step. Returns false if the group had to recover first, but did not."""
        events = [(step.start, False, index) for index, step in enumerate(fault.steps)]
        events += [(step.start + step.seconds, True, index) for index, step in enumerate(fault.steps)]
        repairs = [ExitStack() for _ in fault.steps]
        start, recovered = time.monotonic(), True
        for offset, is_repair, index in sorted(events):
            time.sleep(max(0, start + offset * self.scale - time.monotonic()))
            step = fault.steps[index]
            if is_repair:
                recovered &= not fault.outlasts_recovery or self._recovers(step)
                repairs[index].close()
            else:
                repairs[index].enter_context(self._failure(step, index))
            log(f"  {'repaired' if is_repair else 'applied'} {step.action} {' '.join(self._hosts(step))}")
        return recovered

    def _recovers(self, step: Step) -> bool:
        now = time.monotonic()
        recovered = wait_for(lambda: self.workload.wrote_since(now, step.targets), PATIENCE)
        if not recovered:
            log("writes did not resume while the fault lasted")
        # Clients of the old master get time to read while the new master has newer data.
        time.sleep(0.3)
        return recovered

    def _hosts(self, step: Step) -> list[str]:
        servers = sorted(network.SERVERS, key=lambda host: host != self.master)
        roles = dict(zip(SERVER_ROLES, servers, strict=True))
        return [roles.get(target, target) for target in step.targets]

    def _failure(self, step: Step, index: int) -> AbstractContextManager[None]:
        hosts = self._hosts(step)
        if step.action == "isolate":
            return network.partition(hosts, [host for host in network.HOSTS if host not in hosts], index + 1)
        if step.action == "cut":
            return network.partition(hosts[:1], hosts[1:], index + 1)
        if step.action == "switchover":
            self.cluster.request_switchover(hosts[0])
            return nullcontext()
        if hosts[0] not in self.cluster.processes:
            return nullcontext()  # Redis Sentinel has no proxies.
        if step.action == "pause":
            return self.cluster.paused(hosts[0])
        return self.copies.stopped(hosts[0], step.action)


def main() -> None:
    job = json.loads(Path("job.json").read_text())
    network.create()
    infrastructure = conditions.parse(job["conditions"])
    link = infrastructure.start_link(network.ROUTERS)
    cluster = Cluster(job["mode"], job["node"], job["server"], infrastructure)
    cluster.launch()
    with open("history.jsonl", "w") as history, open("outcomes.jsonl", "w") as outcomes:
        shard = Shard(cluster, Workload(cluster.mode != "sentinel", history, infrastructure.scale))
        with shard.workload.running():
            if not shard.heals():
                raise RuntimeError("the group did not become healthy after it started")
            faults = draw(job["seed"], job["faults"])
            for done, number in enumerate(job["numbers"]):
                if done % FAULTS_PER_BACKUP == 0:
                    cluster.back_up()
                print(json.dumps(shard.run(number, faults[number])), file=outcomes, flush=True)
        if not wait_for(lambda: healthy_master(cluster.mode) == shard.master, PATIENCE):
            raise RuntimeError("the group did not stay healthy after the last fault")
        shard.workload.read_final(shard.master)
    if link and link.poll() is not None:
        raise RuntimeError("the slow link ended early")


if __name__ == "__main__":
    main()
