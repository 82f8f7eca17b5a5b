"""The index of names is right after each way from an earlier release to this build and back: the release changes keys, and knows nothing
of the index."""

import json
import tempfile

import pytest

from tests.compat.cluster import BASE_PORT, HOSTS, Cluster, ask
from tests.support.harness import eventually
from tests.support.http import request

pytestmark = [pytest.mark.key_index, pytest.mark.isolated]

# The storage node of a host, from the host's first port.
STORAGE = 10
# More than one step of the build.
KEYS = 700


def page(host, first):
    """One page of names of a storage node: the partitions that it holds, each key with its state, and the last name if there may be more."""
    question = json.dumps({"bucket": "names", "from": first, "living": 500})
    url = f"http://127.0.0.1:{BASE_PORT + 100 * (host - 1) + STORAGE}/v1/names/page"
    status, _, body = request("POST", url, question, {"Content-Type": "application/json"}, 20)
    assert status == 200, (status, body)
    size = int.from_bytes(body[4:8], "big")
    header, rest, names = json.loads(body[8 : 8 + size]), body[8 + size :].decode(), {}
    for length in header["keys"]:
        names[rest[: abs(length)]] = length > 0
        rest = rest[abs(length) :]
    return header["held"], names, rest


def listed(host):
    """All names of a storage node."""
    names, first = {}, ""
    while True:
        held, more, end = page(host, first)
        assert not held.endswith(":"), f"host {host} holds nothing"
        names |= more
        if not end:
            return names
        first = f"{end}%00"


def shown(host):
    """All keys that a client sees through a host."""
    keys, cursor = [], ""
    while cursor is not None:
        status, _, body = ask(host, "GET", f"/v1/kv/names?cursor={cursor}")
        assert status == 200, (status, body)
        answer = json.loads(body)
        keys, cursor = keys + answer["keys"], answer.get("cursor")
    return keys


def check(want):
    """Waits until every host has built its index, and compares it."""
    for host in HOSTS:
        eventually(f"host {host} holds partitions", lambda host=host: not page(host, "")[0].endswith(":"), tolerated=())
        found = listed(host)
        wrong = {key for key in want.keys() | found.keys() if want.get(key) != found.get(key)}
        assert not wrong, f"host {host}: {len(wrong)} keys are wrong, as {sorted(wrong)[:5]}"
    for host in HOSTS:
        assert shown(host) == sorted(key for key in want if want[key]), f"a client of host {host} sees others"


def change(want, turn):
    """Writes new keys, deletes some and brings some back. All hosts get each change."""
    keys = [f"{turn}-{number}" for number in range(KEYS // 4)] + list(want)[turn % 3 :: 3]
    for number, key in enumerate(keys):
        living = key not in want or number % 4 != 0
        path = f"/v1/kv/names/{key}"
        context = ask(1, "GET", path)[1].get("x-atoll-context")
        headers = {"X-Atoll-Context": context} if context else {}
        status, _, body = ask(1, "PUT" if living else "DELETE", f"{path}?w=all", b"v" if living else None, headers)
        assert status == 204, (key, status, body)
        want[key] = living


# The last release without a key index.
@pytest.mark.parametrize("old_binary", ["e23218d"], indirect=True)
def test_key_index_across_downgrades(old_binary, binary):
    """Goes through every order of stops."""
    old, new = old_binary, binary
    want = {}
    with tempfile.TemporaryDirectory() as folder:
        turns = [(old, "stop"), (new, "kill"), (old, "kill"), (new, "stop"), (old, "stop"), (new, "kill"), (new, "stop")]
        for turn, (program, end) in enumerate(turns):
            cluster = Cluster(program, f"{folder}/data", "--hosts", str(len(HOSTS)), "--base-port", str(BASE_PORT))
            cluster.__enter__()
            if program == new:
                check(want)
            change(want, turn)
            if program == new:
                check(want)
            if end == "kill":
                cluster.kill()
            else:
                cluster.__exit__()
            what = "this build" if program == new else "the release"
            print(f"ok   {what}, ended by {end}: {sum(want.values())} of {len(want)} keys are alive", flush=True)
