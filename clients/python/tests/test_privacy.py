"""Keys, values and API keys stay out of logs and exceptions."""

import asyncio
import contextlib
import logging
import sys
import traceback

import httpx
import pytest
from atoll import AsyncClient, AtollError, Change, Client, Get, Put
from cluster import PATIENCE
from proxy import Proxy
from scripted import Scene

SECRET = "hush"
KEY, VALUE, API_KEY = f"{SECRET}-key", f"{SECRET}-value", f"{SECRET}-api-key"


def all_texts(error):
    """What a log can show of an exception and of those before it, also of suppressed ones."""
    if error is None:
        return ""
    return repr(error) + "".join(traceback.format_exception_only(error)) + all_texts(error.__cause__) + all_texts(error.__context__)


def test_nothing_secret_is_logged_at_any_level(connect, cluster, name, caplog):
    caplog.set_level(logging.NOTSET)
    with Proxy(cluster.ports[0]) as proxy:
        client = connect(proxy.endpoint, api_key=API_KEY)
        bucket = client.bucket(name)
        bucket.put(KEY, VALUE, meta={"user": VALUE})
        assert bucket.get(KEY).text == client.batch([Get(name, KEY)])[0].text == next(bucket.watch(KEY)).text == VALUE
        assert list(bucket.list(KEY)) == [KEY]
    assert SECRET not in caplog.text

    httpx.get(f"{cluster.endpoints[0]}/v1/ping", trust_env=False, timeout=PATIENCE)
    assert {"httpx", "httpcore.http11"} <= {record.name for record in caplog.records}


def test_errors_of_calls_quote_nothing_secret(client, bucket, name):
    bucket.put(KEY, VALUE.encode() + b"\xff")
    for call in [
        lambda: bucket.put(KEY, VALUE, if_absent=True),
        lambda: bucket.put(KEY, VALUE, context=VALUE),
        lambda: bucket.put(KEY, VALUE, meta={"user": VALUE + "\n"}),
        lambda: bucket.put(KEY, VALUE + "\ud800"),
        lambda: bucket.put(KEY, [VALUE + "\ud800"]),
        lambda: bucket.get(KEY + "\ud800"),
        lambda: bucket.get(KEY * 200),
        lambda: bucket.get(KEY).text,
        lambda: bucket.get(KEY).json(),
        lambda: bucket.get(KEY + "-absent").text,
        lambda: bucket.change(KEY, {"set": VALUE}),
        lambda: bucket.change(KEY, {"increment": VALUE}),
        lambda: bucket.touch(KEY, ttl=60),
        lambda: client.batch([Get(name, KEY), Put(name, KEY, VALUE)]),
        lambda: client.batch([Get(name, KEY * 200)]),
        lambda: client.batch([Change(name, KEY, {"add": [VALUE]})]),
    ]:
        with pytest.raises((AtollError, ValueError)) as raised:
            call()
        assert SECRET not in all_texts(raised.value)


@pytest.mark.parametrize(
    "step",
    [
        {"status": 200, "headers": {"x-atoll-context": "c1", "x-atoll-expires-at": VALUE}},
        {"status": 200, "headers": {f"no header {VALUE}": ""}},
        {"status": 200, "body": VALUE, "fault": "truncate"},
        {"status": 502, "body": f"<html>cannot get {KEY}</html>"},
        {"fault": "reset"},
    ],
    ids=["bad value of a header", "bad HTTP", "truncated", "proxy", "reset"],
)
def test_errors_of_connections_quote_nothing_secret(connect, step):
    with Scene() as scene, pytest.raises(AtollError) as raised:
        connect(scene.add([step]), api_key=API_KEY).bucket("b").get(KEY)
    assert SECRET not in all_texts(raised.value)


@pytest.mark.parametrize("kind", [Client, AsyncClient])
@pytest.mark.parametrize(
    "settings",
    [{"ca_file": "missing.pem"}, {"endpoints": "no URL"}, {"endpoints": None}, {"timeout": 0}, {"api_key": API_KEY + "é"}, {"api_key": API_KEY + "\r\nx: y"}],
    ids=["CA file", "endpoint", "no endpoint", "timeout", "key", "key with a line break"],
)
def test_a_report_of_bad_settings_has_no_variable_with_the_api_key(kind, settings):
    with pytest.raises((ValueError, TypeError)) as raised:
        kind(**{"endpoints": "https://127.0.0.1:1", "system_ca": True, "api_key": API_KEY} | settings)
    report = traceback.TracebackException(raised.type, raised.value, raised.tb.tb_next, capture_locals=True)
    text = "".join(report.format())
    assert "timeout = " in text and API_KEY not in text


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_no_frame_of_a_call_has_a_variable_with_the_api_key(kind, closed_port):
    """A signal handler, such as Celery's time limit, can raise in any frame. That includes those of h11 and asyncio."""
    entered, leaking = set(), set()

    def inspect_frame(frame, event, _):
        if event == "return" and frame.f_code.co_filename != __file__:
            entered.add(frame.f_code.co_name)
            for value in frame.f_locals.values():
                # An object that is under construction may have no `repr` yet.
                with contextlib.suppress(AttributeError):
                    if API_KEY in repr(value):
                        leaking.add(frame.f_code.co_qualname)

    with Scene() as scene:
        router = scene.add([{"fault": "reset"}, {"status": 204}])
        client = kind(closed_port, fallback_endpoints=router, api_key=API_KEY, timeout=PATIENCE)
        finish = asyncio.run if kind is AsyncClient else lambda result: result
        sys.setprofile(inspect_frame)
        try:
            finish(client.bucket("b").put("k", "v"))
            with pytest.raises(ValueError):
                finish(client.bucket("b").put("k", "v", meta={"owner": "Zoë"}))
        finally:
            sys.setprofile(None)
            finish(client.close())
    assert {request.headers["authorization"] for request in scene.requests} == {f"Bearer {API_KEY}"}
    assert {"encode_headers", "_send", "_receive"} <= entered and not leaking


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_printing_a_client_shows_no_api_key(kind, closed_port):
    client = kind(closed_port, api_key=API_KEY)
    bucket = client.bucket("b")
    for printed in (client, bucket, bucket.feed(), bucket.watch("k")):
        assert SECRET not in f"{printed} {printed!r} {vars(printed)}"
