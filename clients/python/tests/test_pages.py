"""The examples of the README and the manual, on a real cluster."""

import hashlib
import os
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
    program = re.sub(r"http://127\.0\.0\.1:7([789])00", lambda port: cluster.endpoint(int(port[1]) - 7), "".join(blocks(page)))
    program = re.sub(r"(Client\(.*)\)", rf"\1, timeout={PATIENCE})", program)
    printed = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, timeout=3 * PATIENCE, check=True, stdout=subprocess.PIPE, text=True).stdout
    assert printed.splitlines() == re.findall(r"print\(.*\)  # (.*)", program)


def test_the_fixture_serves_parallel_test_runs_and_cleans_up(tmp_path):
    (block,) = (block for block in blocks("README.md") if "pytest.fixture" in block)
    (tmp_path / "test_notes.py").write_text(block.replace("Client(atoll_url)", f"Client(atoll_url, timeout={PATIENCE})"))
    (tmp_path / "atoll").symlink_to(os.environ["ATOLL_BINARY"])
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "TMPDIR": str(temporary)}
    runs = [subprocess.Popen([sys.executable, "-m", "pytest", "test_notes.py"], cwd=tmp_path, env=environment) for _ in range(2)]
    assert [run.wait() for run in runs] == [0, 0]
    assert not list(temporary.iterdir())


def test_the_examples_pass_the_type_checker(tmp_path):
    programs = {
        "readme": blocks("README.md"),
        "api_page": blocks("../../docs/api.md"),
        "feed_page": blocks("../../docs/feed.md"),
        "carts_and_modelling_pages": blocks("../../docs/carts.md") + blocks("../../docs/modelling.md"),
        # One read is an argument, and the other a variable of a function without annotations.
        "misspelt": [block.replace("cart.etag", "cart.etga").replace('session.json()["user"]', "session.jsno()") for block in blocks("README.md")],
    }
    for name, program in programs.items():
        assert program, name
        (tmp_path / f"{name}.py").write_text("".join(program))
    command = [sys.executable, "-m", "mypy", "--check-untyped-defs", "--cache-dir", Path(sys.prefix) / "mypy-examples", "."]
    report = subprocess.run(command, cwd=tmp_path, check=False, stdout=subprocess.PIPE, text=True).stdout
    errors = re.findall(r"^(\w+)\.py:\d+: error: (.*?)(?:;|  \[)", report, re.MULTILINE)
    assert errors == [("misspelt", f'"GetResult" has no attribute "{name}"') for name in ("etga", "etga", "jsno")], report


def test_an_invented_session_id_makes_no_session(cluster, bucket):
    """The stories of tests/examples try more IDs, but none that is missing or invalid Unicode."""
    cluster.make_sessions(bucket.name)
    key_of = readme_function("key_of", hashlib=hashlib)
    current_user = readme_function("current_user", sessions=bucket, key_of=key_of)
    log_out = readme_function("log_out", sessions=bucket, key_of=key_of)
    for invented in [None, "\udcff", "a" * 32]:
        assert current_user(invented) is None
        assert bucket.get(key_of(invented), r="all").context == ""
        log_out(invented)
        assert not bucket.get(key_of(invented), r="all")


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
