"""What the dashboards show of an outage. A real Prometheus answers the queries that Grafana would send for a week's view."""

import json
import math
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.deploy.devcluster import DevCluster, Prometheus, PrometheusServer, Traffic
from tests.support.harness import until
from tests.support.tools import ROOT

pytestmark = [pytest.mark.monitoring, pytest.mark.needs("promtool")]

Panel = dict[str, Any]

WEEK_S = 7 * 24 * 3600
# Grafana asks for about one point per pixel, and assumes this scrape interval.
STEP_S = 900
SCRAPE_S = 15
VARIABLES = {
    "$__rate_interval": f"{STEP_S + SCRAPE_S}s",
    "$__interval_ms": str(1000 * STEP_S),
    "$__interval": f"{STEP_S}s",
    "$namespace": ".*",
    "$pod": ".*",
}
# `history` ends with five points of a week's view. All its trouble lies between the second and the third.
START = 1_700_000_100
END = START + 4 * STEP_S
TROUBLE = range(START + STEP_S + 300, START + STEP_S + 360)


def panels(kind: str) -> dict[str, Panel]:
    """The panels of a kind, by `dashboard/title`."""
    found = {}
    for path in (ROOT / "helm/atoll/dashboards").glob("*.json"):
        for panel in json.loads(path.read_text())["panels"]:
            if panel["type"] == kind:
                found[f"{path.stem}/{panel['title']}"] = panel
    return found


def answer(prometheus: PrometheusServer, target: dict[str, Any], end: float, namespace: str = ".*") -> Iterator[tuple[dict[str, str], dict[float, float]]]:
    """The labels and points of each series of a query, in a week that ends at `end`."""
    query = target["expr"].replace("$namespace", namespace)
    for name, value in VARIABLES.items():
        query = query.replace(name, value)
    if target.get("instant"):
        data = prometheus.api("query", query=query, time=end)
    else:
        data = prometheus.api("query_range", query=query, start=end - WEEK_S, end=end, step=STEP_S)
    for series in data["result"]:
        points = series.get("values") or [series["value"]]
        yield series["metric"], {at: float(value) for at, value in points if math.isfinite(float(value))}


def stats(prometheus: PrometheusServer, end: float) -> dict[str, float]:
    """The number of each panel of the present that shows one."""
    shown = {}
    for name, panel in panels("stat").items():
        for _, points in answer(prometheus, panel["targets"][0], end):
            if points:
                shown[name] = points[max(points)]
    return shown


def drawn(prometheus: PrometheusServer, name: str, end: float, namespace: str = ".*", **wanted: str) -> list[float]:
    """The values that a graph draws for the series with the `wanted` labels. A point without a neighbour has no line, so it needs a marker."""
    panel = panels("timeseries")[name]
    has_markers = panel["fieldConfig"]["defaults"]["custom"]["showPoints"] != "never"
    values: list[float] = []
    for target in panel["targets"]:
        for labels, points in answer(prometheus, target, end, namespace):
            if wanted.items() <= labels.items():
                values += [value for at, value in points.items() if has_markers or at - STEP_S in points or at + STEP_S in points]
    return values


def test_a_burst_of_errors_and_an_outage_of_a_real_cluster(binary: Path) -> None:
    with DevCluster(binary, spare=0) as cluster, Prometheus(cluster, cluster.hosts, ROOT / "helm/atoll/rules/atoll.rules.yaml") as prometheus:
        healthy = int(time.time()) + 1
        with Traffic(cluster, clients=1):
            until("every panel of the present has a number", 180, lambda: set(panels("stat")) - set(stats(prometheus, time.time())) or True)

        cluster.command("dev", "stop", "3", "--kill")
        cluster.command("dev", "stop", "2", "--kill")
        refusal = cluster.ask(1, "GET", "/v1/kv/burst/key?r=3")
        assert refusal.status >= 500, refusal.body
        # The view has one point before the error, and the next one a step later.
        end = healthy + STEP_S
        until("the error shows", 60, lambda: any(drawn(prometheus, "overview/Errors by code", end, code=refusal.json()["code"])))

        cluster.command("dev", "stop", "1", "--kill")
        until("no process is scraped", 60, lambda: prometheus.up() == 0)
        assert stats(prometheus, time.time()) == {"overview/Availability": 0, "node/Processes down": 12}


def history() -> Iterator[str]:
    """Two clusters of one router, in the OpenMetrics format. For one minute, `errors` fails all requests, and `down` is down."""
    for cluster in ("errors", "down"):
        labels = f'namespace="{cluster}",pod="host-1",container="request-router"'
        ok = 0
        failed = 0
        for at in range(START - 2 * STEP_S, END + 1, SCRAPE_S):
            is_in_trouble = at in TROUBLE
            if is_in_trouble and cluster == "down":
                yield f"up{{{labels}}} 0 {at}"
                continue
            if is_in_trouble:
                failed += 100
            else:
                ok += 100
            yield f"up{{{labels}}} 1 {at}"
            yield f'atoll_client_requests_total{{{labels},result="ok"}} {ok} {at}'
            yield f'atoll_client_requests_total{{{labels},result="failed"}} {failed} {at}'
            yield f"atoll_router_not_serving{{{labels}}} {int(is_in_trouble)} {at}"
            # The first scrape already finds these, so they are no burst.
            yield f'atoll_router_refusals_total{{{labels},code="earlier"}} 1000 {at}'
            if failed:
                # A router creates this series with its first error, and all of them came before the next scrape.
                yield f'atoll_router_refusals_total{{{labels},code="new"}} 450 {at}'
    yield "# EOF"


@pytest.fixture(scope="module")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PrometheusServer]:
    folder = tmp_path_factory.mktemp("prometheus")
    (folder / "history").write_text("".join(f"{line}\n" for line in history()))
    subprocess.run(["promtool", "tsdb", "create-blocks-from", "openmetrics", folder / "history", folder / "tsdb"], check=True)
    with PrometheusServer(folder) as prometheus:
        yield prometheus


@pytest.mark.ci
def test_a_minute_of_errors_shows_in_a_week(recorded: PrometheusServer) -> None:
    assert drawn(recorded, "overview/Requests by outcome", END, "errors", result="failed") == [pytest.approx(400 / STEP_S, rel=0.05)]
    assert drawn(recorded, "overview/Errors by code", END, "errors") == [450 / STEP_S]
    assert max(drawn(recorded, "overview/Routers that cannot serve", END, "errors")) == 1


@pytest.mark.ci
@pytest.mark.parametrize("cluster", ["errors", "down"])
def test_a_minute_of_outage_lowers_the_availability_in_a_week(recorded: PrometheusServer, cluster: str) -> None:
    last_points = drawn(recorded, "overview/Availability over time", END, cluster)[-5:]
    assert last_points == pytest.approx([1, 1, 1 - len(TROUBLE) / STEP_S, 1, 1], abs=0.005)


@pytest.mark.ci
def test_the_present_is_no_mean_over_a_step(recorded: PrometheusServer) -> None:
    assert stats(recorded, TROUBLE.stop + 300)["overview/Availability"] == 1


@pytest.mark.ci
def test_without_targets_no_panel_of_the_present_looks_healthy(recorded: PrometheusServer) -> None:
    """On Kubernetes, a deleted pod is no target, so not even `up` is left of it."""
    assert stats(recorded, END + 3600) == {"overview/Availability": 0}
    for name, panel in panels("stat").items():
        (missing,) = [mapping["options"] for mapping in panel["fieldConfig"]["defaults"]["mappings"] if mapping["type"] == "special"]
        assert missing["match"] == "null+nan" and missing["result"]["color"] != "green", name
