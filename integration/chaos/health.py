"""What an operator sees of the group, and does when it will not heal. Neither uses the client history."""

import json
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

from cluster import ADMIN_PORT, NAME, Cluster
from network import ADDRESS, SERVERS, inside
from resp import call, info
from schedule import SENTINELS
from workload import KEY


class Unhealthy(OSError):
    """The group is not ready for another fault."""


class Held(Unhealthy):
    """The sentinels ask for an operator's decision."""


def healthy_master(mode: str) -> str:
    """The master, if both replicas stream from it and every sentinel is ready to replace it."""
    named = {_redis_view(host) if mode == "sentinel" else _node_view(host, mode) for host in SENTINELS}
    if len(named) != 1:
        raise Unhealthy(f"the sentinels disagree: {named}")
    master = next(host for host in SERVERS if ADDRESS[host] in named)
    head = info(master, "replication")
    if head["role"] != "master" or sum("state=online" in value for value in head.values()) != 2:
        raise Unhealthy(f"{master} is not a master with two replicas")
    for host in set(SERVERS) - {master}:
        replica = info(host, "replication persistence")
        if "1" in (replica["aof_rewrite_in_progress"], replica["aof_rewrite_scheduled"]):
            raise Unhealthy(f"{host} has not written its AOF yet")
        is_linked = replica.get("master_host") in named and replica["master_link_status"] == "up"
        if not is_linked or int(replica["master_repl_offset"]) < int(head["master_repl_offset"]):
            raise Unhealthy(f"{host} has not caught up with {master}")
    return master


def intervene(cluster: Cluster) -> str:
    """Keeps the server with the most data, and returns its name."""
    fullest = max(SERVERS, key=lambda host: call(host, f"BITCOUNT {KEY}"))
    address = f"{ADDRESS[fullest]} {cluster.port}"
    if cluster.mode != "sentinel":
        call(SENTINELS[0], f"SENTINEL ACCEPT-LOSS {NAME} {address}")
        return fullest
    for host in SENTINELS:
        call(host, f"SENTINEL REMOVE {NAME}")
    for host in SERVERS:
        call(host, "REPLICAOF NO ONE" if host == fullest else f"REPLICAOF {address}")
        call(host, "CONFIG REWRITE")
    for host in SENTINELS:
        call(host, f"SENTINEL MONITOR {NAME} {address} 2")
        call(host, f"SENTINEL SET {NAME} {' '.join(cluster.timeouts)}")
    return fullest


def _node_view(host: str, mode: str) -> str:
    why = admin(host, "why")
    state = (why.get("durability") or {}).get("state")
    report = f"{host}: {json.dumps(why)}"
    if state == "void":
        raise RuntimeError(f"the guarantee is reported void by {report}")
    if state == "held" or any(remark["reason"] == "data-held" for remark in why["remarks"]):
        raise Held(report)
    if why["state"] != "healthy" or not why["can_fail_over"] or (mode == "sync" and state != "healthy"):
        raise Unhealthy(report)
    return _redis_view(host)


def admin(host: str, route: str) -> Any:
    with inside(host), closing(HTTPConnection("127.0.0.1", ADMIN_PORT, timeout=5)) as connection:
        connection.request("GET", f"/v1/masters/{NAME}/{route}")
        response = connection.getresponse()
        if response.status != 200:
            raise Unhealthy(f"{host}: {response.read().decode()}")
        return json.load(response)


def _redis_view(host: str) -> str:
    master, replicas, peers = (
        call(host, f"SENTINEL {of} {NAME}") for of in ("MASTER", "SLAVES", "SENTINELS")
    )
    entries = [dict(zip(entry[::2], entry[1::2], strict=True)) for entry in (master, *replicas, *peers)]
    # Valkey's Sentinel can keep `master_down` on a peer after the failover.
    flags = [entry["flags"].replace(",master_down", "") for entry in entries]
    if flags[0] != "master" or flags.count("slave") < 2 or flags.count("sentinel") < 2:
        raise Unhealthy(f"{host} reports {flags}")
    if info(host, "sentinel")["sentinel_tilt"] != "0":
        raise Unhealthy(f"{host} is in TILT mode")
    return str(entries[0]["ip"])
