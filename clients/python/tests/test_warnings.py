"""A feed or watch that keeps retrying says why."""

import pytest
from atoll import _limits
from scripted import Scene

PAGE = {"status": 200, "headers": {"x-atoll-context": "c1"}, "body": '{"changes":[],"cursor":"c","more":true,"lag_s":0}'}
# Each of these fails all attempts of one poll.
RESET = [{"fault": "reset"}] * 3
BAD_GATEWAY = [{"status": 502}] * 3


@pytest.mark.parametrize("operation", ["feed", "watch"])
@pytest.mark.parametrize(("interval", "codes"), [(3600, ["unreachable", "http_502"]), (0, ["unreachable", "unreachable", "http_502"])])
def test_each_cause_is_logged_once_per_interval(connect, caplog, monkeypatch, operation, interval, codes):
    monkeypatch.setattr(_limits, "FEED_PAUSE", 0)
    monkeypatch.setattr(_limits, "WARNING_INTERVAL", interval)
    with Scene() as scene:
        bucket = connect(scene.add([PAGE, *RESET, *RESET, *BAD_GATEWAY, PAGE]), api_key="hush").bucket("products")
        stream = bucket.feed() if operation == "feed" else bucket.watch("hush")
        next(stream)
        next(stream)
    logged = [(record.levelname, *record.message.split(": ")[:2]) for record in caplog.records if record.name == "atoll"]
    assert logged == [("WARNING", f"an Atoll {operation} of bucket products is retrying", code) for code in codes]
    assert "hush" not in caplog.text
