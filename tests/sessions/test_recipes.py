"""The recipes of docs/redis.md, added to applications whose cache and queue are in Valkey. install.py takes their text from the page."""

import contextlib
import itertools
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.sessions.apps import GROUPS, Browser, each, running
from tests.sessions.install import install
from tests.sessions.servers import LOOPBACK, valkey
from tests.sessions.stories import NEAR, REDIS, SETTINGS, haproxy, passed, server
from tests.support.harness import Dev, eventually, free_base
from tests.support.hosts import Hosts
from tests.support.resp import Connection
from tests.support.tools import valkey_programs

pytestmark = [pytest.mark.sessions, pytest.mark.isolated]

# For each application.
USERS = 60
PARALLEL_REQUESTS = 4
JOBS = 10
# As the page says, these can fail a request during a restart.
WITHOUT_RESEND = ("php", "laravel")


@pytest.fixture
def cache(names):
    valkey_programs()
    return install(*names)


def log_of(app, folder):
    return folder / f"{app.name}-{app.ports[NEAR]}.log"


def log_in(app, count):
    users = [Browser(app, f"user{number}") for number in range(count)]
    for user in users:
        user.log_in(NEAR)
    return users


def check_only_sessions_move(users, ask_atoll, ask_valkey):
    user = users[0]
    app = user.app

    def keys(ask, pattern="*"):
        return {key.body for key in ask(app, "KEYS", pattern).body}

    sessions = keys(ask_atoll)
    assert len(sessions) >= len(users), app.name
    assert not keys(ask_valkey), app.name

    for _ in range(JOBS):
        user.insist(NEAR, "/work")
    queues = [key for key in keys(ask_valkey) if ask_valkey(app, "TYPE", key).body == b"list"]
    assert queues and all(int(ask_valkey(app, "LLEN", key).body) >= JOBS for key in queues), app.name
    assert keys(ask_valkey, "*price"), app.name
    assert keys(ask_atoll) == sessions, app.name

    user.insist(NEAR, "/clear")
    assert not keys(ask_valkey, "*price"), app.name
    assert keys(ask_atoll) == sessions, app.name


def visit(user, path):
    """Loads a page, and reloads it if it fails. No response may take the user's cookie away, not even an error."""

    def load():
        status, text, cookie = user.ask(NEAR, path)
        assert status != 401 and cookie == user.cookie, f"{user} is logged out: {status}, {cookie}"
        return status == 200 and [text]

    return eventually(f"{user} loads {path}", load)[0]


def check_no_failures(app, folder):
    """Only a timeout may fail a request, because a stall of this machine can cause one at any time."""
    log = log_of(app, folder).read_text(errors="replace")
    assert app.failures.total() <= log.count("(deadline_exceeded)") + log.count("RedisCommandTimeoutException"), app


def shop(user, note):
    """Finds the last confirmed change in the session, and makes another."""
    assert visit(user, "/me") == f"{user.user} {user.note}", user
    visit(user, f"/note?text={note}")
    user.note = note


@contextlib.contextmanager
def traffic(crowds):
    """The users of each application shop in turn, without a pause."""
    over = threading.Event()

    def browse(users):
        for number, user in enumerate(itertools.cycle(users)):
            if over.is_set() and number >= len(users):
                return number
            shop(user, f"item{number}")

    with ThreadPoolExecutor(1) as thread:
        visits = thread.submit(each, [users[first::PARALLEL_REQUESTS] for users in crowds for first in range(PARALLEL_REQUESTS)], browse)
        try:
            yield
        finally:
            over.set()
        print(f"{2 * sum(visits.result())} pages")


def rolling_restart(hosts):
    """The steps of docs/operations.md."""

    def wait_for(*words):
        command = [hosts.binary, *words, "--endpoint", hosts.url(1)]
        eventually(" ".join(words), lambda: subprocess.run(command, capture_output=True, check=False).returncode == 0, 180, 1)

    for k in hosts.numbers():
        wait_for("safe-to-stop", f"host-{k}")
        hosts.stop(k)
        hosts.start(k)
        wait_for("health", "--strict")
        wait_for("hints", "--wait")


@pytest.mark.needs("haproxy")
@pytest.mark.parametrize("names", GROUPS, ids="-".join)
def test_only_sessions_move_and_survive_restarts(binary, cache, names, tmp_path, restarts=1):
    with (
        Hosts(binary, 3, settings=SETTINGS) as hosts,
        haproxy(hosts) as port,
        valkey(tmp_path) as other_port,
        running(names, [f"redis://{LOOPBACK}:{port}"], cache, tmp_path, f"redis://{LOOPBACK}:{other_port}", PHP_CLI_SERVER_WORKERS="4") as apps,
    ):
        crowds = each(apps, lambda app: log_in(app, USERS))
        each(crowds, lambda users: check_only_sessions_move(users, server(LOOPBACK, port), server(LOOPBACK, other_port)))
        passed("sessions are in Atoll, and the cache and the queue are in Valkey", apps)

        with traffic(crowds):
            for _ in range(restarts):
                rolling_restart(hosts)
        for app in apps:
            if app.name not in WITHOUT_RESEND:
                check_no_failures(app, tmp_path)
        passed("a rolling restart under traffic logs nobody out", apps)

        rolling_restart(hosts)
        each(crowds, lambda users: [shop(user, "last") for user in users])
        for app in apps:
            check_no_failures(app, tmp_path)
        passed("connections that were idle during a rolling restart fail no request", apps)


@pytest.mark.parametrize("names", [["php", "laravel", "rails"]], ids="-".join)
def test_outage_keeps_cookies(binary, cache, names, tmp_path):
    """Without their recipes, Rails, and PHP in strict mode, take a failed read for a missing session."""
    (tmp_path / "strict.ini").write_text("session.use_strict_mode = 1\n")
    with (
        Hosts(binary, 3, settings=SETTINGS) as hosts,
        running(names, [f"redis://{hosts.address(1, REDIS)}"], cache, tmp_path, PHP_INI_SCAN_DIR=f":{tmp_path}") as apps,
    ):
        users = [log_in(app, 1)[0] for app in apps]
        for k in (2, 3):
            hosts.kill(k)
        for user, (status, _, cookie) in zip(users, each(users, lambda user: user.ask(NEAR, "/me")), strict=True):
            assert (status, cookie) == (500, user.cookie), user
        for k in (2, 3):
            hosts.start(k)
        each(users, lambda user: shop(user, "tea"))


@pytest.mark.parametrize(
    ("names", "paths"),
    [(["php"], ["/oversized"]), (["laravel"], ["/oversized", "/work", "/count", "/lock", "/put-many"])],
    ids=["php", "laravel"],
)
def test_refusal_throws_in_php(binary, cache, names, paths, tmp_path):
    """A session is too large, or the cache and the queue were pointed at Atoll by mistake."""
    base = free_base(3)
    with (
        Dev(binary, tmp_path / "data", "--base-port", base),
        running(names, [f"redis://{LOOPBACK}:{base + 2}"], cache, tmp_path) as (app,),
    ):
        (user,) = log_in(app, 1)
        with log_of(app, tmp_path).open() as log:
            for path in paths:
                assert user.ask(NEAR, path)[0] == 500, path
                assert "RedisException: UNSUPPORTED" in log.read(), path
                user.is_known(NEAR)


def test_a_transaction_above_the_rate_gets_a_reply_for_each_command(binary):
    """phpredis waits for that many replies."""
    settings = {"router": SETTINGS["router"] | {"limits.requests_per_s_per_address": 100}}
    with Hosts(binary, 3, settings=settings) as hosts, Connection(hosts.ip(1), REDIS) as redis:
        delete = ["DEL", *map(str, range(400))]
        *queued, result = redis.pipeline([["MULTI"], delete, delete, ["EXEC"]])
        assert not any(reply.is_error() for reply in queued)
        assert result.kind == "*" and [reply.is_error(b"UNSUPPORTED") for reply in result.body] == [True, True], result
