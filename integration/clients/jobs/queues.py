"""A Celery or RQ worker, or the producer of its jobs, with default settings. See ../README.md."""

import itertools
import os
import sys
import time
from pathlib import Path

FRAMEWORK, ROLE, MASTER, *SENTINELS = sys.argv[1:]


def note(file, line):
    with Path(f"{FRAMEWORK}.{file}").open("a") as out:
        out.write(f"{line}\n")


def job(number):
    note("ran", number)


def celery():
    from celery import Celery

    app = Celery(broker=";".join(f"sentinel://{address}" for address in SENTINELS))
    app.conf.broker_transport_options = {"master_name": MASTER}
    task = app.task(name="job")(job)
    return lambda: app.worker_main(["worker", "--pool=solo"]), task.delay


def rq():
    from redis import Redis
    from redis.sentinel import Sentinel
    from rq import Queue, Worker

    addresses = [address.rsplit(":", 1) for address in SENTINELS]
    sentinel = Sentinel([(host, int(port)) for host, port in addresses])
    queue = Queue(connection=sentinel.master_for(MASTER) if SENTINELS else Redis.from_url(MASTER))
    # The name of a worker that has exited stays registered.
    worker = Worker([queue], connection=queue.connection, name=f"worker-{os.getpid()}")
    return worker.work, lambda number: queue.enqueue("queues.job", number)


def backlog():
    accepted, ran = (Path(f"{FRAMEWORK}.{file}") for file in ("accepted", "ran"))
    return sum(sign * file.read_text().count("\n") for sign, file in ((1, accepted), (-1, ran)) if file.exists())


def produce(enqueue):
    for number in itertools.count(os.getpid() * 1_000_000):
        try:
            enqueue(number)
            note("accepted", number)
        except Exception as error:
            print(repr(error), flush=True)
        if ROLE == "one-job":
            return
        time.sleep(0.1)
        while backlog() >= float(os.environ.get("JOB_BACKLOG", "inf")):
            time.sleep(0.1)


if __name__ == "__main__":
    work, enqueue = {"celery": celery, "rq": rq}[FRAMEWORK]()
    if ROLE == "worker":
        work()
    else:
        produce(enqueue)
