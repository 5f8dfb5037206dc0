"""redis-py with its defaults. The only address in "sentinels" is a proxy. See README.md."""

import itertools
import json
import select
import sys

import redis


def main() -> None:
    settings = json.loads(sys.argv[1])
    host, port = settings["sentinels"][0]
    client = redis.Redis(host=host, port=port)
    for number in itertools.count(1):
        try:
            client.sadd(settings["key"], number)
            print(json.dumps({"event": "write", "n": number}), flush=True)
        except redis.RedisError as error:
            print(json.dumps({"event": "error", "error": repr(error)}), flush=True)
        if select.select([sys.stdin], [], [], 0.02)[0]:
            return


main()
