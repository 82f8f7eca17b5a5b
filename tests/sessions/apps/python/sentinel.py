"""redis-py through Sentinel. It stores each line of its input, and prints what it reads back."""

import os
import sys

from redis import RedisError, Sentinel

routers = [(host, int(port)) for host, port in (router.split(":") for router in os.environ["ROUTERS"].split(","))]
options = {"socket_timeout": 2}
if key := os.environ.get("API_KEY"):
    options |= {"password": key, "ssl": True}
client = Sentinel(routers, sentinel_kwargs=options, **options).master_for("atoll")

for line in sys.stdin:
    try:
        client.set("redis-py", line.strip())
        print(client.get("redis-py").decode(), flush=True)
    except RedisError as error:
        print(repr(error), flush=True)
