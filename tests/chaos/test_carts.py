"""Two tabs change one cart on the two sides of a cut network. After the cut the cart is right: with curl, and with each client.

Four hosts are cut into 2 | 2. Each side then has a replica of every cart, and reaches the default quorums, if need be with a fallback."""

import functools
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.chaos.faults import SIDES
from tests.support.harness import eventually
from tests.support.hosts import Hosts, run
from tests.support.http import get_json, post_json

pytestmark = [pytest.mark.isolated, pytest.mark.needs("curl", "npm")]

HERE = Path(__file__).resolve().parent
CLIENTS = HERE.parents[1] / "clients"
# A busy machine gets time for each request.
TIMEOUT_MS = 20_000
AT_ONCE = 4

READ, CHECK_OUT = "read", "check out"
BOOK, PEN = ({"update": {item: {"increment": 1}}} for item in ("book", "pen"))

# `READ`, `CHECK_OUT` or a change.
Action = str | dict
# A step has `url`, `key` and `action`. A client takes steps, and returns the cart that each has read, if any.
Client = Callable[[list[dict]], list[dict | None]]


class Case(NamedTuple):
    """What two tabs do to a cart, and the cart after that."""

    before: dict[str, int]
    tabs: tuple[Action, Action]
    after: dict[str, int]


CASES = {
    "each adds a book": Case({"book": 1}, (BOOK, BOOK), {"book": 3}),
    "one checks out, the other adds a pen": Case({"book": 1}, (CHECK_OUT, PEN), {"pen": 1}),
    "one checks out, the other adds a book": Case({"book": 1}, (CHECK_OUT, BOOK), {"book": 1}),
    "one removes an item, the other adds another": Case({"book": 1, "lamp": 1}, ({"drop": ["lamp"]}, PEN), {"book": 1, "pen": 1}),
}


class Trial(NamedTuple):
    """One cart."""

    key: str
    case: Case
    number: int

    def host(self, tab: int) -> int:
        """The host of a tab. The trials go through all pairs of hosts on different sides."""
        return SIDES[(self.number + tab) % 2][self.number >> (1 + tab) & 1]


def with_curl(step: dict) -> dict | None:
    """The commands of docs/types.md."""
    curl = ["curl", "--silent", "--show-error", "--noproxy", "*", "--fail-with-body", f"{step['url']}/v1/kv/carts/{step['key']}?timeout_ms={TIMEOUT_MS}"]
    if isinstance(step["action"], dict):
        run([*curl, "-d", json.dumps(step["action"])])
        return None
    cart, context = run([*curl, "-w", r"\n%header{x-atoll-context}"]).rsplit("\n", 1)
    if step["action"] == CHECK_OUT:
        run([*curl, "-X", "DELETE", "-H", f"X-Atoll-Context: {context}"])
    return json.loads(cart)


def with_rust(binary: str, folder: Path, step: dict) -> dict | None:
    """The commands of `atoll`, which are built on the Rust client."""
    cart = ["--endpoint", step["url"], "--timeout-ms", str(TIMEOUT_MS), "carts", step["key"]]
    if isinstance(step["action"], dict):
        run([binary, "change", *cart, json.dumps(step["action"])])
        return None
    context = ["--context-file", folder / step["key"]] if step["action"] == CHECK_OUT else []
    seen = run([binary, "get", *cart, *context])
    if context:
        run([binary, "delete", *cart, *context])
    return json.loads(seen)


def each(take: Callable[[dict], dict | None], steps: list[dict]) -> list[dict | None]:
    """Takes steps, a few at once."""
    with ThreadPoolExecutor(AT_ONCE) as pool:
        return list(pool.map(take, steps))


def program(command: list, environment: dict[str, str], steps: list[dict]) -> list[dict | None]:
    """Has a program of `tabs/` take the steps."""
    return json.loads(subprocess.check_output(command, input=json.dumps(steps), text=True, env=os.environ | environment))


@pytest.fixture
def clients(binary: Path, python_client: Path, tmp_path: Path) -> dict[str, Client]:
    """All clients. They are built from the sources."""
    javascript = tmp_path / "javascript"
    shutil.copytree(CLIENTS / "javascript", javascript, ignore=shutil.ignore_patterns("node_modules", "dist"))
    run(["npm", "--prefix", javascript, "ci", "--no-audit", "--no-fund", "--ignore-scripts", "--prefer-offline"])
    run(["npm", "--prefix", javascript, "run", "prepack"])
    return {
        "curl": functools.partial(each, with_curl),
        "Rust": functools.partial(each, functools.partial(with_rust, binary, tmp_path)),
        "Python": functools.partial(program, [sys.executable, HERE / "tabs/tab.py"], {"PYTHONPATH": str(python_client)}),
        "JavaScript": functools.partial(program, ["node", shutil.copy(HERE / "tabs/tab.mjs", javascript)], {}),
    }


def fill(hosts: Hosts, trial: Trial) -> None:
    """Puts the first items into a cart, on all its replicas."""
    change = {"update": {item: {"increment": count} for item, count in trial.case.before.items()}}
    cart = post_json(f"{hosts.url(trial.host(0))}/v1/kv/carts/{trial.key}?w=all&pw=all&return_body&timeout_ms={TIMEOUT_MS}", change)
    assert cart == trial.case.before, (trial, cart)


def read(hosts: Hosts, trial: Trial, tab: int) -> dict:
    """A cart as the host of a tab shows it."""
    return get_json(f"{hosts.url(trial.host(tab))}/v1/kv/carts/{trial.key}?timeout_ms={TIMEOUT_MS}", TIMEOUT_MS / 1000)


def steps_of(hosts: Hosts, trials: list[Trial], tab: int, action: Action | None = None) -> list[dict]:
    """What one tab does in each trial: `action`, or else that of the case."""
    return [{"url": hosts.url(trial.host(tab)), "key": trial.key, "action": action or trial.case.tabs[tab]} for trial in trials]


def change_apart(hosts: Hosts, client: Client, trials: list[Trial]) -> None:
    """The second tab acts first. The first must not see that, or the network was not cut."""
    client(steps_of(hosts, trials, 1))
    with ThreadPoolExecutor(AT_ONCE) as pool:
        for trial, cart in zip(trials, pool.map(lambda trial: read(hosts, trial, 0), trials), strict=True):
            assert cart == trial.case.before, f"{trial.key} on the other side: {cart}"
    client(steps_of(hosts, trials, 0))


def wrong_carts(hosts: Hosts, client: Client, trials: list[Trial]) -> dict[str, list]:
    """Those that are wrong on either side, with what both sides show."""
    seen = zip(trials, client(steps_of(hosts, trials, 0, READ)), strict=True)
    both = {trial.key: [cart, read(hosts, trial, 1)] for trial, cart in seen}
    return {trial.key: both[trial.key] for trial in trials if both[trial.key] != [trial.case.after] * 2}


@pytest.mark.chaos
def test_carts_across_a_partition(binary, clients, count=100):
    """Prints the number of right carts for each client and case."""
    trials = {
        name: [Trial(f"{name}-{row}-{number}", case, number) for row, case in enumerate(CASES.values()) for number in range(count)]
        for name in clients
    }
    with Hosts(binary, 4) as hosts:
        eventually("the replicas are equal", lambda: not hosts.unequal())
        with ThreadPoolExecutor(AT_ONCE) as pool:
            list(pool.map(functools.partial(fill, hosts), [trial for name in clients for trial in trials[name]]))
        hosts.cut(*SIDES)
        began = time.monotonic()
        for name, client in clients.items():
            change_apart(hosts, client, trials[name])
        hosts.heal()
        print(f"cut into {SIDES[0]} | {SIDES[1]} for {time.monotonic() - began:.0f} s", flush=True)
        eventually("the hints are delivered and the replicas equal", lambda: hosts.hints() == 0 and not hosts.unequal(), 180, 1)
        hosts.assert_no_lost_writes()
        wrong = {}
        for name, client in clients.items():
            wrong |= wrong_carts(hosts, client, trials[name])
            for title, case in CASES.items():
                right = sum(trial.case is case and trial.key not in wrong for trial in trials[name])
                print(f"{name:12}{title:46}{right} of {count} right", flush=True)
    assert not wrong, f"{len(wrong)} carts are wrong, such as {list(wrong.items())[:10]}"
