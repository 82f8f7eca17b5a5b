"""The recipes of docs/once.md, by what their text claims. The code comes from the page. tests/chaos/test_winners.py adds failures."""

import contextlib
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.examples import guide, once
from tests.examples.relay import Refusal, Relay
from tests.examples.stories import unique
from tests.support.harness import Dev, eventually, free_base
from tests.support.http import get_json
from tests.support.tools import ROOT

pytestmark = [pytest.mark.examples, pytest.mark.xdist_group("once")]


@pytest.fixture(scope="module", params=[1, 2, 3])
def routers(request, binary, tmp_path_factory):
    size = request.param
    port = free_base(size)
    urls = [f"http://127.0.0.1:{port + 100 * host}" for host in range(size)]
    with Dev(binary, tmp_path_factory.mktemp("once") / "data", "--base-port", port, "--hosts", size):
        for arguments in once.setup():
            subprocess.run([binary, *arguments, "--endpoint", urls[0], "--timeout-ms", "60000"], check=True, capture_output=True)
        eventually("all routers know the buckets", lambda: all(get_json(f"{url}/v1/buckets/stock").get("delete_wins") for url in urls))
        yield urls


@pytest.fixture
def servers(routers, python_client, monkeypatch):
    """Four application servers, at different routers."""
    monkeypatch.syspath_prepend(python_client)
    with contextlib.ExitStack() as stack:
        modules = [once.load([routers[place % len(routers)]]) for place in range(4)]
        for module in modules:
            stack.enter_context(module.client)
        yield modules


def together(servers, work):
    gate = threading.Barrier(len(servers))

    def run(place):
        gate.wait()
        return work(servers[place], place)

    with ThreadPoolExecutor(len(servers)) as pool:
        return list(pool.map(run, range(len(servers))))


def test_the_program_prints_what_it_says(routers, python_client):
    program = guide.program(once.TEXT).replace('"http://127.0.0.1:7700"', f"{routers[0]!r}, timeout=60")
    environment = os.environ | {"PYTHONPATH": str(python_client)}
    printed = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=True).stdout
    assert printed.splitlines() == [line.split("  # ")[1] for line in program.splitlines() if line.startswith("print(")]


def test_the_program_passes_the_type_check(python_client, tmp_path):
    (tmp_path / "once.py").write_text(guide.program(once.TEXT))
    options = ["--config-file=", "--check-untyped-defs", "--cache-dir", ROOT / "target/cache/mypy-once"]
    subprocess.run([sys.executable, "-m", "mypy", *options, "once.py"], cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(python_client)}, check=True)


def test_a_code_is_redeemed_once(servers):
    for _ in range(20):
        code = servers[0].issue_code({"user": "alice"}, 900)
        grants = together(servers, lambda server, _, code=code: server.redeem(code))
        assert [grant for grant in grants if grant] == [{"user": "alice"}]
    assert [servers[0].redeem(code) for code in ("", "invented", "\ud800")] == [None] * 3
    assert servers[0].redeem(servers[0].issue_code("SAVE10", 900) + "\n") == "SAVE10"


def test_a_name_has_one_owner(servers):
    for _ in range(20):
        name = unique()
        won = together(servers, lambda server, place, name=name: server.claim_name(name.upper() if place % 2 else name, place))
        assert won.count(True) == 1
        assert [servers[0].claim_name(name, place) for place in range(4)] == won
    assert [servers[0].claim_name(name, place) for place, name in enumerate(["Jos\xe9", "Jose\u0301"])] == [True, False]
    for name in ("", "bob ", "bob\u200b", "b" * 65):
        with pytest.raises(ValueError, match="letters and digits"):
            servers[0].claim_name(name, 0)


def test_stock_is_never_oversold(servers):
    product = unique()
    servers[0].add_stock(product, 30)
    sold = together(servers, lambda server, _: sum(server.reserve(product, 1) for _ in range(10)))
    assert (sum(sold), servers[0].stock.get(product).json()) == (30, {"left": 0})
    assert not servers[0].reserve(unique(), 1)


def test_an_unknown_outcome_grants_nothing(routers, servers):
    def lose_the_response():
        raise Refusal(504, "deadline_exceeded", "unknown", is_applied=True)

    name, product = unique(), unique()
    code = servers[0].issue_code({"user": "alice"}, 900)
    servers[0].add_stock(product, 1)
    with Relay(routers[0]) as relay, (server := once.load([relay.url])).client:
        for call in (lambda: server.redeem(code), lambda: server.claim_name(name, "me"), lambda: server.reserve(product, 1)):
            relay.before_next_write(lose_the_response)
            with pytest.raises(server.AtollError):
                call()
        assert (server.redeem(code), server.claim_name(name, "me"), server.reserve(product, 1)) == (None, True, False)
