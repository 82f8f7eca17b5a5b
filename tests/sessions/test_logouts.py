"""A logout beside three parallel requests of the same browser. bench/README.md has the rates that the test for Flask prints."""

import pytest

from tests.sessions.apps import Browser, each, running
from tests.sessions.install import install
from tests.sessions.servers import LOOPBACK, atoll, valkey
from tests.support.harness import Dev, free_base

pytestmark = pytest.mark.sessions

LOGOUTS = 200


def is_undone(app, instance):
    browser = Browser(app, "ann")
    browser.log_in(instance)
    statuses = each(["/me", "/logout", "/me", "/me"], lambda path: browser.ask(instance, path)[0])
    assert statuses[1] == 200
    return browser.ask(instance, "/me")[0] == 200


@pytest.mark.parametrize("refresh", ["true", "false"])
def test_logout_is_final_without_refresh(binary, tmp_path, refresh):
    with valkey(tmp_path) as theirs, atoll(binary, tmp_path) as ours:
        servers = [f"redis://{LOOPBACK}:{port}" for port in (ours, theirs)]
        with running(["flask"], servers, install("flask"), tmp_path, FLASK_SESSION_REFRESH_EACH_REQUEST=refresh) as (app,):
            rounds = [[is_undone(app, instance) for instance in (0, 1)] for _ in range(LOGOUTS)]
    in_atoll, in_valkey = map(sum, zip(*rounds, strict=True))
    print(f"SESSION_REFRESH_EACH_REQUEST={refresh}: of {LOGOUTS} logouts, {in_atoll} are undone in Atoll and {in_valkey} in Valkey")
    assert refresh == "true" or in_atoll == 0


def test_spring_logout_fails_no_request(binary, tmp_path, logouts=LOGOUTS):
    """A save that recreated the deleted session would leave it without `creationTime`, and Spring would answer 500 for that cookie."""
    cache = install("spring")
    base = free_base(3)
    with Dev(binary, tmp_path / "data", "--base-port", base), running(["spring"], [f"redis://{LOOPBACK}:{base + 2}"], cache, tmp_path) as (app,):
        for _ in range(logouts):
            assert not is_undone(app, 0)
        assert all(answer.startswith("401") for answer in app.failures), app.failures
