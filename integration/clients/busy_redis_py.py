"""redis-py through a proxy: counts with every kind of request, and checks each result. See README.md."""

import itertools
import json
import os
import sys
import threading
import time

import redis

SETTINGS = json.loads(sys.argv[1])
KEY = SETTINGS["key"]


def connect() -> redis.Redis:
    host, port = SETTINGS["sentinels"][0]
    tls = {"ssl": True, "ssl_ca_certs": SETTINGS["ca"]} if SETTINGS["ca"] else {}
    login = {"username": SETTINGS["user"], "password": SETTINGS["password"]}
    return redis.Redis(host=host, port=port, db=1, protocol=int(KEY[-1]), **login, **tls)


def expect(actual: object, expected: object) -> None:
    if actual != expected:
        raise ValueError(f"expected {expected!r}, but received {actual!r}")


def produce() -> None:
    client = connect()
    script = client.register_script("return redis.call('INCR', KEYS[1])")
    for number in itertools.count():
        results = [client.incr(KEY), script([KEY])]
        for is_transaction in (False, True):
            results += client.pipeline(transaction=is_transaction).incr(KEY).incr(KEY).execute()
        expect(results, list(range(6 * number + 1, 6 * number + 7)))
        client.rpush(f"{KEY}:jobs", number)
        time.sleep(0.02)


def consume() -> None:
    client = connect()
    for number in itertools.count():
        while not (popped := client.blpop(f"{KEY}:jobs", 2)):
            pass
        expect(int(popped[1]), number)
        print(json.dumps({"event": "write", "n": number}), flush=True)


def report(failure: threading.ExceptHookArgs) -> None:
    print(json.dumps({"event": "error", "error": repr(failure.exc_value)}), flush=True)


threading.excepthook = report
for work in (produce, consume):
    threading.Thread(target=work, daemon=True).start()
sys.stdin.read()
os._exit(0)
