"""The key index after kills. Checkpoints carry some of its changes in the log, which the last release must replay too."""

import json
import random
import threading
from contextlib import suppress

import pytest

from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import fetch, get_json, request

pytestmark = [pytest.mark.upgrade, pytest.mark.isolated]

# About 200 objects fill it, so a checkpoint runs most of the time.
SMALL_MEMTABLE = {(1, "storage-node"): {"ATOLL_STORE__MEMTABLE_BYTES": str(256 * 1024)}}


def listing(url):
    keys, page = [], get_json(f"{url}/v1/kv/shop", 30)
    while "cursor" in page:
        keys += page["keys"]
        page = get_json(f"{url}/v1/kv/shop?cursor={page['cursor']}", 30)
    return keys + page["keys"]


def write_until_killed(url, live, draw):
    """Creates and deletes keys. Returns those of the batch that has failed."""
    while True:
        puts = [f"{draw.getrandbits(64):016x}" for _ in range(30)]
        deletes = draw.sample(sorted(live), min(10, len(live)))
        lines = [{"op": "put", "bucket": "shop", "key": key, "value": "x" * 1000} for key in puts]
        lines += [{"op": "delete", "bucket": "shop", "key": key} for key in deletes]
        answer = None
        with suppress(OSError):
            answer = fetch("POST", f"{url}/v1/batch", "\n".join(map(json.dumps, lines)).encode(), timeout=30)
        if answer is None or '"outcome"' in answer.text:
            return puts + deletes
        live.update(puts)
        live.difference_update(deletes)


def test_a_listing_has_exactly_the_live_keys_after_kills_and_downgrades(binary, old_binary, seed):
    draw, live = random.Random(seed), set()
    with Hosts(old_binary, 1, environment=SMALL_MEMTABLE) as hosts:
        url = hosts.url(1)
        for bucket in ("probe", "shop"):
            hosts.atoll("bucket", "set", bucket, "--n", "1", "--r", "1", "--w", "1")
        hosts.kill(1)
        for turn in range(12):
            hosts.binary = str(binary)
            hosts.start(1)
            hosts.ready(1)
            eventually("a put succeeds", lambda: fetch("PUT", f"{url}/v1/kv/probe/key", b""))
            killer = threading.Timer(draw.uniform(0.5, 3), hosts.kill, (1, "storage-node"))
            killer.start()
            unsure = write_until_killed(url, live, draw)
            killer.join()
            hosts.kill(1)
            hosts.binary = str(old_binary if turn % 2 else binary)
            hosts.start(1)
            hosts.ready(1)
            listed = eventually("the keys are listed", lambda: {"keys": listing(url)})["keys"]
            live.difference_update(unsure)
            live.update(key for key in unsure if request("GET", f"{url}/v1/kv/shop/{key}").status == 200)
            assert listed == sorted(live), f"turn {turn}"
            hosts.kill(1)
        assert len(live) > 1000, "too few checkpoints"
        assert hosts.log(1, "storage-node").count("the index of names is complete") <= 1, "the index was rebuilt"
