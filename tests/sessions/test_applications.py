"""Real applications keep their sessions in Atoll while hosts die and the network is cut."""

import contextlib
import re
import signal
import ssl
import subprocess
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.sessions.apps import GROUPS, App, each, running
from tests.sessions.install import install
from tests.sessions.stories import DOCS, FAR, NEAR, REDIS, SETTINGS, Ask, User, haproxy, passed, server
from tests.support.harness import PORTS_PER_REGION, Dev, eventually, free_base
from tests.support.hosts import Hosts
from tests.support.http import get_json

pytestmark = [pytest.mark.sessions, pytest.mark.isolated]


@pytest.fixture(autouse=True)
def sliding_flask_sessions(monkeypatch):
    """These tests check renewals, which the recipe for Flask turns off."""
    monkeypatch.setenv("FLASK_SESSION_REFRESH_EACH_REQUEST", "true")


@pytest.fixture(params=GROUPS, ids="-".join)
def names(request):
    return request.param


@pytest.fixture
def cache(names):
    return install(*names)


def whole_life(app: App, ask: Ask) -> User:
    """Logs in at one instance, changes the session at the last one, slides it and logs out."""
    user = User(app, "carol", ask)
    user.write(-1, "tea")
    user.is_known(NEAR)
    user.slides(NEAR, ask)
    user.log_out(-1, ask)
    return user


@contextlib.contextmanager
def browsing(users: list[User]) -> Iterator[None]:
    """The users ask all the time, and a few times more at the end."""
    over = threading.Event()

    def browse(user: User) -> None:
        left = 5
        while left := left - over.is_set():
            user.is_known(NEAR)
            time.sleep(0.05)

    with ThreadPoolExecutor(1) as thread:
        done = thread.submit(each, users, browse)
        try:
            yield
        finally:
            over.set()
        done.result()


def settled(hosts: Hosts) -> None:
    """Whatever a host has kept to itself has reached the others."""
    eventually("all hints are delivered", lambda: hosts.hints() == 0, 120)
    eventually("the replicas are equal", lambda: not hosts.unequal(), 120, None)


@contextlib.contextmanager
def cluster(binary: Path, cache: Path, names: list[str], count: int, far: int) -> Iterator[tuple[Hosts, list[App], list[Ask]]]:
    """Hosts, the applications at the first of them and at `far`, and all routers."""
    with (
        Hosts(binary, count, settings=SETTINGS) as hosts,
        running(names, [f"redis://{hosts.address(k, REDIS)}" for k in (1, far)], cache, Path(hosts.folder.name)) as apps,
    ):
        yield hosts, apps, [server(hosts.ip(k)) for k in hosts.numbers()]


@pytest.mark.parametrize("names", [pytest.param(GROUPS[0], marks=pytest.mark.ci), *GROUPS[1:]], ids="-".join)
def test_three_hosts(binary: Path, cache: Path, names: list[str]) -> None:
    """Three hosts with the default quorums: one is killed, then another one is cut off."""
    with cluster(binary, cache, names, 3, far=2) as (hosts, apps, asks):
        leaving, staying, parted = (each(apps, lambda app, name=name: User(app, name, asks[0])) for name in ("alice", "bob", "dave"))
        passed("logins", apps)

        with browsing(staying):
            hosts.kill(3)
        each(staying, lambda user: user.write(FAR, "coffee"))
        each(leaving, lambda user: user.log_out(NEAR, asks[0]))
        passing = each(apps, lambda app: whole_life(app, asks[0]))
        passed("a host is killed: sessions stay, begin, change, slide and end", apps)
        hosts.start(3)
        hosts.ready(3)
        settled(hosts)
        each(leaving + passing, lambda user: user.is_gone(asks))
        each(staying, lambda user: user.is_kept(asks))
        passed("it is back with its old sessions: logouts hold", apps)

        hosts.cut([1, 3], [2])
        each(parted, lambda user: user.log_out(NEAR, asks[0]))
        each(staying, lambda user: user.write(NEAR, "milk"))
        passed("a host is cut off: the others go on", apps)
        attempts = [(user, path) for user in parted for path in ("/me", "/note?text=late")] + [(user, "/logout") for user in staying]
        each(attempts, lambda attempt: attempt[0].is_refused(FAR, attempt[1]))
        passed("it takes no session, and confirms no logout", apps)
        hosts.heal()
        settled(hosts)
        each(parted, lambda user: user.is_gone(asks))
        each(staying, lambda user: user.is_kept(asks))
        passed("the cut has ended: logouts hold on every host", apps)


SIDES = ([1, 2, 3], [4, 5])


def divided(hosts: Hosts, app: App, ask: Ask, each_way: int) -> dict[int, list[User]]:
    """Users whose sessions have replicas on both sides, by the side that has two of the three."""
    found = {NEAR: [], FAR: []}
    for number in range(200):
        user = User(app, f"user{number}", ask)
        told = get_json(f"{hosts.url(1)}/v1/kv/redis-{app.database}/{urllib.parse.quote(user.key, safe='')}?explain", 60)
        near = sum(f"host-{k}" in told["preference_list"][:3] for k in SIDES[NEAR])
        if near in (1, 2):
            found[NEAR if near == 2 else FAR].append(user)
        if all(len(users) >= each_way for users in found.values()):
            return {side: users[:each_way] for side, users in found.items()}
    raise AssertionError(f"{app.name}: too few sessions lie on both sides: {found}")


def set_primaries(hosts: Hosts, apps: list[App], count: int) -> None:
    """Sets `pr` and `pw` of the applications' databases."""
    for app in apps:
        hosts.atoll("bucket", "set", f"redis-{app.database}", "--delete-wins", "--pr", str(count), "--pw", str(count), "--timeout-ms", "60000")


def with_fallbacks(hosts: Hosts, apps: list[App], asks: list[Ask]) -> None:
    """With sloppy quorums both sides serve a session. No later write of it undoes a logout."""
    set_primaries(hosts, apps, 0)
    found = each(apps, lambda app: divided(hosts, app, asks[0], 2))
    # Spring reads a session again after it has deleted it. One replica cannot confirm that it is gone, so there its logout fails.
    pairs = [users for sides in found for side, users in sides.items() if side == NEAR or users[0].app.name != "spring"]
    readers, writers = ([users[which] for users in pairs] for which in (0, 1))
    settled(hosts)
    hosts.cut(*SIDES)
    each(readers + writers, lambda user: user.log_out(NEAR, asks[0]))
    each(readers, lambda user: user.is_known(FAR))
    each(writers, lambda user: user.write(FAR, "late"))
    passed("sloppy quorums: the other side of a cut does not see a logout", apps)
    hosts.heal()
    settled(hosts)
    each(readers + writers, lambda user: user.is_gone(asks))
    passed("after the cut every logout holds, whatever the other side has saved", apps)
    set_primaries(hosts, apps, 2)


def without_fallbacks(hosts: Hosts, apps: list[App], asks: list[Ask]) -> None:
    """With the command of docs/redis.md, a session lives only on the side that has two of its replicas."""
    command = re.search(r"`atoll (bucket set redis-0 [^`]+)`", (DOCS / "redis.md").read_text())[1]
    # With the page's touch interval, a renewal would show only after minutes.
    command = re.sub(r"(--touch-interval-s) \w+", r"\1 1", command)
    for app in apps:
        hosts.atoll(*command.replace("redis-0", f"redis-{app.database}").split(), "--timeout-ms", "60000")
    found = each(apps, lambda app: divided(hosts, app, asks[0], 2))
    leaving, staying = ([(side, users[which]) for sides in found for side, users in sides.items()] for which in (0, 1))
    settled(hosts)
    hosts.cut(*SIDES)
    each(leaving, lambda at: at[1].log_out(at[0], asks[SIDES[at[0]][0] - 1]))
    each(staying, lambda at: at[1].write(at[0], "milk"))
    passed("pr=2 pw=2: the side with two replicas of a session goes on", apps)
    each(leaving, lambda at: at[1].is_refused(1 - at[0], "/me", "/note?text=late"))
    each(staying, lambda at: at[1].is_refused(1 - at[0], "/logout"))
    passed("the other side does not take it, and confirms no logout", apps)
    hosts.heal()
    settled(hosts)
    each(leaving, lambda at: at[1].is_gone(asks))
    each(staying, lambda at: at[1].is_kept(asks))
    passed("after the cut, logouts hold on every host", apps)
    hosts.kill(3)
    each(each(apps, lambda app: whole_life(app, asks[0])), lambda user: user.is_gone(asks[:2] + asks[3:]))
    passed("a host is killed: sessions begin, change, slide and end", apps)


def test_five_hosts(binary: Path, cache: Path, names: list[str]) -> None:
    """Five hosts are cut into three and two, so that each side has fallbacks."""
    with cluster(binary, cache, names, 5, far=5) as parts:
        with_fallbacks(*parts)
        without_fallbacks(*parts)


def trusting(cas: list[Path], folder: Path, names: list[str]) -> dict[str, str]:
    """The environment in which these applications trust these CAs."""
    bundle = folder / "trust.crt"
    bundle.write_text("".join(ca.read_text() for ca in cas))
    trust = {"SSL_CERT_FILE": str(bundle), "NODE_EXTRA_CA_CERTS": str(bundle)}
    if "spring" in names:
        store = ["-keystore", folder / "trust.p12", "-storepass", "for-tests"]
        for ca in cas:
            subprocess.run(["keytool", "-importcert", "-noprompt", "-alias", ca, "-file", ca, *store], check=True, capture_output=True)
        trust["JAVA_TOOL_OPTIONS"] = f"-Djavax.net.ssl.trustStore={folder}/trust.p12 -Djavax.net.ssl.trustStorePassword=for-tests"
    return trust


def test_linked_by_command(binary: Path, cache: Path, names: list[str]) -> None:
    """Two clusters with their own CAs, keys and secrets. No bucket is set up."""
    with tempfile.TemporaryDirectory(prefix="atoll-sessions-") as name, contextlib.ExitStack() as stack:
        base, folder = free_base(3, 2), Path(name)
        eu, us, asks, urls = folder / "eu", folder / "us", [], []
        for data, port in ((eu, base), (us, base + PORTS_PER_REGION)):
            stack.enter_context(Dev(binary, data, "--base-port", port, "--secure"))
            key = (data / "admin-key").read_text().strip()
            asks.append(server("127.0.0.1", port + 2, ssl.create_default_context(cafile=data / "ca.crt"), key))
            urls.append(f"rediss://:{key}@localhost:{port + 2}")
        here = ["--endpoint", f"https://127.0.0.1:{base}", "--ca", eu / "ca.crt", "--api-key-file", eu / "admin-key"]
        there = [f"https://127.0.0.1:{base + PORTS_PER_REGION}", "--remote-ca", us / "ca.crt", "--remote-api-key-file", us / "admin-key"]
        subprocess.run([binary, "region", "link", "us", *there, *here], check=True, timeout=300)

        def travel(app: App) -> None:
            user = User(app, "ann", asks[NEAR])
            user.arrives(asks)
            user.slides(FAR, asks[FAR])
            user.log_out(FAR, asks[FAR])
            eventually(f"the logout of {user} arrives", lambda: not user.is_stored(asks[NEAR]))
            user.is_gone(asks)

        with running(names, urls, cache, folder, **trusting([eu / "ca.crt", us / "ca.crt"], folder, names)) as apps:
            each(apps, travel)
            passed("after one command, a session from one secured region is renewed and ended in the other", apps)


def test_regions(binary: Path, cache: Path, names: list[str]) -> None:
    """Users log out in one region while their cookies are used in the other."""
    with tempfile.TemporaryDirectory(prefix="atoll-sessions-") as name:
        base, folder = free_base(3, 2), Path(name)
        ports = [base, base + PORTS_PER_REGION]
        asks = [server("127.0.0.1", port + 2) for port in ports]

        def run(*words: object) -> None:
            subprocess.run([binary, *map(str, words)], check=True, capture_output=True)

        def traveller(app: App, user: str) -> User:
            known = User(app, user, asks[NEAR])
            known.arrives(asks)
            return known

        def ends(user: User) -> None:
            """Requests follow each other without a pause, so that the logout arrives during one."""
            eventually(f"the logout of {user} arrives", lambda: user.ask(FAR, "/note?text=late")[0] == 401, 120, 0)
            # That read may have met the first replica with the tombstone. A revived session would stay.
            eventually(f"a quorum has the logout of {user}", lambda: not user.is_stored(asks[FAR]))
            user.is_gone(asks)

        def log_out_often(app: App) -> None:
            for number in range(10):
                user = traveller(app, f"user{number}")
                user.log_out(NEAR, asks[NEAR])
                ends(user)

        with (
            Dev(binary, folder / "data", "--base-port", base, "--regions", 2, "--round-trip-ms", 200),
            running(names, [f"redis://127.0.0.1:{port + 2}" for port in ports], cache, folder) as apps,
        ):
            each(apps, log_out_often)
            passed("a logout holds against requests that save the session in the other region", apps)
            users = each(apps, lambda app: traveller(app, "ann"))
            each(users, lambda user: user.is_known(FAR))
            run("dev", "cut", "--data", folder / "data")
            each(users, lambda user: user.log_out(NEAR, asks[NEAR]))
            each(users, lambda user: user.write(FAR, "late"))
            run("dev", "heal", "--data", folder / "data")
            each(users, ends)
            passed("also if the link was cut", apps)


@pytest.mark.needs("haproxy")
def test_balancer(binary: Path, cache: Path, names: list[str]) -> None:
    """Behind HAProxy each host dies in turn, and then hangs: so does the one that an application is connected to."""
    with Hosts(binary, 3, settings=SETTINGS) as hosts, haproxy(hosts) as port:
        ask = server("127.0.0.1", port)
        with running(names, [f"redis://127.0.0.1:{port}"], cache, Path(hosts.folder.name)) as apps:
            users = each(apps, lambda app: User(app, "alice", ask))
            faults = {"killed": (hosts.kill, hosts.start), "frozen": [lambda k, s=s: hosts.signal(k, s) for s in (signal.SIGSTOP, signal.SIGCONT)]}
            for fault, (begin, end) in faults.items():
                for k in hosts.numbers():
                    with browsing(users):
                        begin(k)
                    each(users, lambda user, note=f"{fault}{k}": user.write(NEAR, note))
                    end(k)
                    hosts.ready(k)
                    settled(hosts)
                passed(f"each host is {fault} in turn: the applications connect again, and sessions stay", apps)
            each(users, lambda user: user.log_out(NEAR, ask))
            each(users, lambda user: user.is_gone([server(hosts.ip(k)) for k in hosts.numbers()]))
            passed("logouts", apps)


def test_secure(binary: Path, cache: Path, names: list[str]) -> None:
    """`atoll dev --secure`: TLS, and an API key as the password."""
    with tempfile.TemporaryDirectory(prefix="atoll-sessions-") as name:
        base, folder = free_base(3), Path(name)
        with Dev(binary, folder / "data", "--base-port", base, "--secure"):
            key, ca = (folder / "data/admin-key").read_text().strip(), str(folder / "data/ca.crt")
            trust = trusting([Path(ca)], folder, names)
            ask = server("127.0.0.1", base + 2, ssl.create_default_context(cafile=ca), key)
            with running(names, [f"rediss://:{key}@localhost:{base + 2}"], cache, folder, **trust) as apps:
                each(apps, lambda app: whole_life(app, ask).is_gone([ask]))
                passed("with TLS and an API key, sessions begin, change, slide and end", apps)
