"""The retry contract: every case of clients/retry-cases.json, with both clients."""

import json
import pickle
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import certifi
import pytest
from atoll import AsyncClient, AtollError, BatchError, Client, Put, _limits, _regions
from cluster import until
from conftest import RANDOM_TURN, Awaited
from scripted import FORGOTTEN_CONNECTIONS, Scene

CONTRACT = json.loads((Path(__file__).parents[2] / "retry-cases.json").read_text())
CASES = {case["name"]: case for case in CONTRACT["cases"]}
EXPECTATIONS = {"result", "error", "lines", "requests", "requests_max", "repeated", "hedges", "batch_sizes", "min_gap_ms", "on_fallback", "later_on_fallback"}


def facts(error):
    return {"code": str(error.code), "outcome": error.outcome, "retryable": error.retryable}


def put_two(client):
    try:
        results = client.batch([Put("b", "k0", "v"), Put("b", "k1", "v")])
    except BatchError as error:
        results = error.results
    return {"lines": [facts(result) if isinstance(result, AtollError) else "ok" for result in results]}


def operate(client, case):
    bucket = client.bucket("b")
    operations = {
        "get": lambda: read.text if (read := bucket.get("k")) else None,
        "put": lambda: bucket.put("k", bytes(case.get("value_bytes", 1))) and "ok",
        "change": lambda: bucket.change("k", {"increment": 1}) and "ok",
        "list": lambda: list(bucket.list()),
        "watch": lambda: next(bucket.watch("k", context="c0")).text,
    }
    try:
        return put_two(client) if case["operation"] == "batch" else {"result": operations[case["operation"]]()}
    except AtollError as error:
        return {"error": facts(error)}


def check_requests(scene, case):
    expected, requests = case["expect"], scene.requests
    if "requests" in expected:
        assert [None if count is None else len(got) for count, got in zip(expected["requests"], scene.requests_by_server, strict=True)] == expected["requests"]
    assert len(requests) <= expected.get("requests_max", len(requests))
    if "hedges" in expected:
        assert sum(request.headers.get("x-atoll-hedge") == "true" for request in requests) == expected["hedges"]
    if "repeated" in expected:
        repeated = sum(request.headers.get("x-atoll-repeated") == "true" for request in requests)
        assert repeated == (len(requests) - 1 if expected["repeated"] == "all_but_one" else expected["repeated"])
    if "batch_sizes" in expected:
        assert [len(request.body.splitlines()) for request in requests] == expected["batch_sizes"]
    if "min_gap_ms" in expected:
        assert (requests[1].at - requests[0].at) * 1000 >= expected["min_gap_ms"]
    assert all(int(request.headers["x-atoll-timeout-ms"]) > 0 for request in requests)
    if requests and case["operation"] in ("put", "change"):
        assert len({request.headers["idempotency-key"] for request in requests}) == case.get("calls", 1)
    if requests and case["operation"] == "batch":
        names = {(line["key"], line["idempotency_key"]) for request in requests for line in map(json.loads, request.body.splitlines())}
        assert len(names) == len({name for _, name in names}) == 2


def open_connections(client):
    with ThreadPoolExecutor(FORGOTTEN_CONNECTIONS) as pool:
        list(pool.map(lambda _: client.bucket("b").get("k", timeout=60), range(FORGOTTEN_CONNECTIONS)))


def play(make_client, case):
    expected = case["expect"]
    assert expected.keys() <= EXPECTATIONS
    with Scene(CONTRACT["steps"], case.get("forgotten")) as scene:
        endpoints, fallback = ([scene.add(script) for script in case.get(region, ())] for region in ("endpoints", "fallback"))
        ca_file = certifi.where() if "not_tls" in case["endpoints"] else None
        client = make_client(endpoints, fallback_endpoints=fallback, ca_file=ca_file, timeout=case.get("timeout_ms", 60_000) / 1000)
        try:
            if "forgotten" in case:
                open_connections(client)
            for _ in range(case.get("calls", 1)):
                assert operate(client, case) == {name: expected[name] for name in ("result", "error", "lines") if name in expected}
            assert client.is_on_fallback == expected.get("on_fallback", False)
            if "later_on_fallback" in expected:
                scene.is_later = True
                scene.sleep(3)
                until(lambda: client.is_on_fallback == expected["later_on_fallback"])
        finally:
            client.close()
        check_requests(scene, case)


@pytest.fixture(scope="module")
def runs(loop):
    """The cases mostly wait, so they run side by side."""
    clients = {"sync": Client, "async": lambda *args, **settings: Awaited(AsyncClient(*args, **settings), loop)}
    with ThreadPoolExecutor(16) as pool:
        yield {(kind, name): pool.submit(play, make_client, case) for kind, make_client in clients.items() for name, case in CASES.items()}


@pytest.mark.parametrize("name", CASES)
@pytest.mark.parametrize("kind", ["sync", "async"])
def test_case(runs, kind, name):
    runs[kind, name].result()


def test_clients_start_at_different_endpoints(connect, monkeypatch):
    monkeypatch.setattr(_regions, "first_turn", RANDOM_TURN)
    with Scene(CONTRACT["steps"]) as scene:
        endpoints = [scene.add(["value"]) for _ in range(2)]
        for _ in range(30):
            connect(endpoints).bucket("b").get("k")
    assert all(scene.requests_by_server)


@pytest.mark.parametrize("is_served", [False, True])
def test_hedges_need_no_budget_while_other_calls_succeed(connect, monkeypatch, is_served):
    monkeypatch.setattr(_limits, "BUDGET_BURST", 0)
    monkeypatch.setattr(_limits, "PROMPT_TIME", 60)
    monkeypatch.setattr(_limits, "PROMPT_MEMORY", 60)
    with Scene(CONTRACT["steps"]) as scene:
        bucket = connect(scene.add(["value"] * is_served + [{**CONTRACT["steps"]["value"], "delay_ms": 1500}]), timeout=10).bucket("b")
        for _ in range(1 + is_served):
            bucket.get("k")
    assert len(scene.requests) == (3 if is_served else 1)


def test_bad_answer_is_a_plain_string(connect):
    with Scene(CONTRACT["steps"]) as scene, pytest.raises(AtollError, match=r"^bad_answer: ") as raised:
        connect(scene.add(["login_page"])).bucket("b").get("k")
    for error in raised.value, pickle.loads(pickle.dumps(raised.value)), AtollError(str(raised.value)):
        assert type(error.code) is str
        assert error.code in {"bad_answer", "timeout"}
