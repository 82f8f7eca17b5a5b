"""Dashboards and alert rules against a real cluster under a load that makes things happen: hosts stop and return,
one joins, replicas differ and are repaired."""

import json
import math
import random
import re
import subprocess
import time
from collections.abc import Callable

import pytest
import yaml

from tests.deploy.blocks import blocks
from tests.deploy.devcluster import CONTAINERS
from tests.deploy.monitoring import JOINED, Lab, exercised, metrics_page
from tests.deploy.sources import selectors_of
from tests.support.harness import until
from tests.support.tools import ROOT
from tools import commands, settings
from tools import metrics as reference

pytestmark = [pytest.mark.monitoring, pytest.mark.needs("promtool")]

# Reads after writes, for each time between them; and how far the estimate may be above them.
READS = 200
TOLERANCE = 0.1
# What Grafana would put in: all hosts, and a range of several scrapes.
VARIABLES = {"$__rate_interval": "10s", "$__interval_ms": "1000", "$__interval": "1s", "$namespace": ".*", "$pod": ".*"}


@pytest.fixture(scope="module")
def lab(binary):
    with exercised(binary) as lab:
        yield lab


def test_panels(lab: Lab) -> None:
    """Every query of every panel has returned a number."""
    dead, count = [], 0
    for path in sorted((lab.root / "helm/atoll/dashboards").glob("*.json")):
        for panel in json.loads(path.read_text())["panels"]:
            for target in panel.get("targets", []):
                query, count = target["expr"], count + 1
                for name, value in VARIABLES.items():
                    query = query.replace(name, value)
                found = lab.prometheus.samples(query)
                if not any(math.isfinite(value) for _, values in found for value in values):
                    dead.append(f"{path.name}, {panel['title']}: {query}: {len(found)} series, none with a number")
    page = (lab.root / "docs/monitoring.md").read_text()
    for query in re.findall(r"^(rate\(.*?\)) +#", page, re.MULTILINE):
        count += 1
        if not lab.prometheus.samples(query):
            dead.append(f"docs/monitoring.md: {query}: no series")
    assert not dead, "\n".join(dead)
    print(f"{count} queries, all alive")


def test_alerts(lab: Lab) -> None:
    """Prometheus evaluates every rule, and every series that a rule asks for is there."""
    groups = lab.prometheus.api("rules")["groups"]
    rules = [rule for group in groups for rule in group["rules"]]
    bad = [f"{rule['name']}: {rule['health']} {rule.get('lastError', '')}" for rule in rules if rule["health"] != "ok"]
    assert not bad, "\n".join(bad)
    file = yaml.safe_load((lab.root / "helm/atoll/rules/atoll.rules.yaml").read_text())
    asked = {(rule["alert"], selector) for group in file["groups"] for rule in group["rules"] for selector in selectors_of(rule["expr"])}
    dead = [f"{name}: {selector}" for name, selector in sorted(asked) if not lab.prometheus.samples(f"count({selector})")]
    assert not dead, "no such series:\n" + "\n".join(dead)
    print(f"{len(rules)} rules, {len(asked)} selectors, firing in the end: {firing(lab)}")


@pytest.mark.needs("curl")
def test_check_of_the_setup(lab: Lab) -> None:
    """The commands that end the setup in docs/monitoring.md print what the page says."""
    (script,) = [block.text for block in blocks(ROOT, "docs/monitoring.md") if block.text.startswith("curl")]

    def check() -> bool | str:
        output = subprocess.getoutput(script.replace("localhost:9090", f"127.0.0.1:{lab.prometheus.port}"))
        return output.endswith(f',"{JOINED}"]\n"name":"AtollClusterDown"') or output

    until("the check passes", 60, check)


def firing(lab: Lab) -> str:
    found = lab.prometheus.api("query", query='ALERTS{alertstate="firing"}')["result"]
    return ", ".join(sorted({series["metric"]["alertname"] for series in found})) or "none"


def test_promtool_accepts_metrics(lab: Lab) -> None:
    """promtool finds nothing to say about the metrics of each of the four processes."""
    names = set()
    for container in CONTAINERS:
        text = lab.cluster.scrape(1, container)
        done = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, text=True, check=False)
        # Those of the process collector have the names that every client library gives them.
        findings = [line for line in (done.stdout + done.stderr).splitlines() if line and not line.startswith("process_")]
        assert not findings, f"{container}: {findings}"
        names |= set(reference.parse(text))
    print(f"{len(names)} metrics of {len(CONTAINERS)} processes")


def test_metrics_page(lab: Lab) -> None:
    """docs/metrics.md has every metric of every process, with its labels and meaning."""
    page = metrics_page(lab)
    file = lab.root / "docs/metrics.md"
    written = file.read_text().splitlines() if file.exists() else []
    differ = sorted(set(page.splitlines()) ^ set(written))
    assert page.splitlines() == written, "docs/metrics.md is out of date (just generate metrics):\n" + "\n".join(differ)


def test_rules_on_made_up_series():
    subprocess.run(["promtool", "test", "rules", "rules_test.yaml", "rules_slow_test.yaml"], cwd=ROOT / "tests/deploy", check=True)


@pytest.mark.ci
def test_settings_page(binary) -> None:
    """docs/settings.md has every setting of every service, with its default and meaning."""
    text, file = settings.page(ROOT, binary), ROOT / settings.PAGE
    assert file.exists() and file.read_text() == text, f"{settings.PAGE} is out of date (just generate settings)"
    print(f"{text.count(chr(10) + '| `')} settings")


@pytest.mark.ci
def test_commands_page(binary) -> None:
    """docs/commands.md has every command, global option and exit code."""
    assert (ROOT / commands.PAGE).read_text() == commands.page(binary), f"{commands.PAGE} is out of date (just generate commands)"


def fresh(ask: Callable, wait_ms: int) -> float:
    """How many of the reads of one replica are fresh so long after a write of one replica."""
    dice, count = random.Random(wait_ms), 0
    keys = [f"/v1/kv/fresh/{wait_ms}-{i}" for i in range(40)]
    for key in keys:
        ask(1, "PUT", key, b"0")
    for turn in range(READS):
        key, value = keys[turn % len(keys)], f"{wait_ms}-{turn}".encode()
        context = ask(1, "GET", f"{key}?r=quorum").context
        wrote = ask(dice.randint(1, JOINED), "PUT", f"{key}?w=1", value, X_Atoll_Context=context)
        assert wrote.status == 204, wrote.body
        time.sleep(wait_ms / 1000)
        # Without the context of the put, which would send the read to the replica that answered it first.
        count += ask(dice.randint(1, JOINED), "GET", f"{key}?r=1").body == value
    return count / READS


def test_freshness(lab: Lab) -> None:
    """Reads of one replica right after writes of one replica: how many are stale, and how many the cluster expects."""
    with lab.cluster.connected() as ask:
        seen = {wait_ms: fresh(ask, wait_ms) for wait_ms in (0, 5, 50)}
    expected = {
        wait_ms: lab.prometheus.api("query", query=f'avg(atoll_freshness_ratio{{n="3",r="1",w="1",after_ms="{wait_ms}"}})')["result"]
        for wait_ms in seen
    }
    assert all(expected.values()), "no estimate was made"
    pairs = {wait_ms: (float(result[0]["value"][1]), seen[wait_ms]) for wait_ms, result in expected.items()}
    # The client's own time between answer and read comes on top of the wait, so reads can only be fresher.
    for wait_ms, (estimate, measured) in pairs.items():
        assert measured >= estimate - TOLERANCE, f"after {wait_ms} ms: expected {estimate:.3f}, measured {measured:.3f}"
    print(", ".join(f"after {w} ms expected {e:.3f}, measured {m:.3f}" for w, (e, m) in pairs.items()))
