"""The examples of the README and the manual, on a real cluster."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from atoll import AtollError, Client
from cluster import PATIENCE, until


def blocks(page):
    return re.findall(r"```python\n(.*?)```", (Path(__file__).parent.parent / page).read_text(), re.DOTALL)


def readme_function(name, **variables):
    """Defines a function of the README, with these global variables."""
    exec(re.search(rf"^def {name}\(.*\n( .*\n)+", "".join(blocks("README.md")), re.MULTILINE)[0], variables)  # noqa: S102
    return variables[name]


@pytest.fixture
def client(cluster):
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        yield client


@pytest.mark.parametrize("page", ["README.md", "../../docs/feed.md"])
def test_the_examples_print_what_they_say(cluster, tmp_path, page):
    cluster.make_sessions("sessions")
    for bucket in ("products", "timers"):
        cluster.make_lww(bucket)
        cluster.enable_feed(bucket)
    program = re.sub(r"http://127\.0\.0\.1:7([789])00", lambda port: cluster.endpoints[int(port[1]) - 7], "".join(blocks(page)))
    program = re.sub(r"(Client\(.*)\)", rf"\1, timeout={PATIENCE})", program)
    printed = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, timeout=3 * PATIENCE, check=True, stdout=subprocess.PIPE, text=True).stdout
    assert printed.splitlines() == re.findall(r"print\(.*\)  # (.*)", program)


def test_the_session_check_rejects_invented_ids(cluster, bucket):
    cluster.make_sessions(bucket.name)
    current_user = readme_function("current_user", sessions=bucket)
    for invented in [None, "", "..", "a" * 32, "/../" * 8, "a" * 2000]:
        assert current_user(invented) is None
    assert list(bucket.list()) == []


def test_the_feed_loop_applies_deletes_and_survives_an_expired_cursor(cluster, bucket):
    follow = readme_function("follow", AtollError=AtollError)
    copy = {"values": {}, "cursor": None}

    def has_keys(*keys):
        follow(bucket, copy, once=True)
        return set(copy["values"]) == set(keys)

    with pytest.raises(AtollError, match="feed_disabled"):
        has_keys()
    cluster.enable_feed(bucket.name)
    bucket.put("kept", "1")
    bucket.put("deleted", "1")
    until(lambda: has_keys("kept", "deleted"))
    bucket.delete("deleted")
    until(lambda: has_keys("kept"))
    copy["values"]["stale"] = []
    cluster.enable_feed(bucket.name, 700)
    until(lambda: has_keys("kept"))
