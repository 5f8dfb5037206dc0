"""Reads through a proxy with redis-py, without retries, so that every failure shows. See README.md."""

import itertools
import json
import select
import sys

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry


def main() -> None:
    host, port = json.loads(sys.argv[1])["sentinels"][0]
    clients = [redis.Redis(host=host, port=port, retry=Retry(NoBackoff(), 0)) for _ in range(4)]
    for client in itertools.cycle(clients):
        try:
            _, role = client.pipeline(transaction=False).get("key").role().execute()
            print(json.dumps({"event": "read", "role": role[0].decode()}), flush=True)
        except redis.RedisError as error:
            print(json.dumps({"event": "error", "error": repr(error)}), flush=True)
        if select.select([sys.stdin], [], [], 0.002)[0]:
            return


main()
