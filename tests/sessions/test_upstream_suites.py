"""The tests of sessions that Django, django-redis and scs ship, unchanged, against `atoll dev`."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.sessions.install import install
from tests.support.harness import Dev, free_base

pytestmark = pytest.mark.sessions

# scs expects a write and a read within 100 ms, and Django that nothing takes 2 s. A stall of the machine breaks either.
ATTEMPTS = 3
DJANGO_SETTINGS = """from test_sqlite import *
CACHES = {{"default": {{"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": "{url}"}}}}
"""
# Its tests load the module `settings.sqlite`, which names port 6379. A plugin of pytest comes first.
DJANGO_REDIS_PLUGIN = """import settings.sqlite
settings.sqlite.CACHES = {{"default": {{**settings.sqlite.CACHES["default"], "LOCATION": "{url}"}}}}
"""


def check(name: str, command: list, folder: Path, count: str, **environment: str) -> bool:
    """Whether the command succeeds, with tests that have run. `count` finds their number, or each of them."""
    for _ in range(ATTEMPTS):
        done = subprocess.run(command, cwd=folder, env=os.environ | environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        tests = sum(int(found) if found.isdigit() else 1 for found in re.findall(count, done.stdout, re.MULTILINE))
        if done.returncode == 0 and tests:
            print(f"ok   {name}: {tests} tests", flush=True)
            return True
        print(done.stdout[-4_000:], flush=True)
    print(f"FAIL {name}", flush=True)
    return False


@pytest.fixture(scope="module")
def address(binary, tmp_path_factory):
    base = free_base(3)
    with Dev(binary, tmp_path_factory.mktemp("suites") / "data", "--base-port", base):
        yield f"127.0.0.1:{base + 2}"


@pytest.fixture
def suites():
    return install("suites") / "suites"


def test_django(suites, address, tmp_path):
    (tests,) = suites.glob("sources/django-*/tests")
    (tmp_path / "on_atoll.py").write_text(DJANGO_SETTINGS.format(url=f"redis://{address}/1"))
    # The other classes keep their sessions in files, cookies or a database alone.
    classes = [f"sessions_tests.tests.{name}" for name in ("CacheSessionTests", "CacheDBSessionTests", "CacheDBSessionWithTimeZoneTests")]
    command = [suites / "bin/python", "runtests.py", "--settings=on_atoll", "--parallel=1", *classes]
    assert check("Django", command, tests, r"^Ran (\d+) tests", PYTHONPATH=str(tmp_path))


def test_django_redis(suites, address, tmp_path):
    (tests,) = suites.glob("sources/django_redis-*/tests")
    (tmp_path / "to_atoll.py").write_text(DJANGO_REDIS_PLUGIN.format(url=f"redis://{address}/2"))
    # Its other settings are for compression, serializers, sentinels and shards, and only the first that a process loads counts.
    command = [suites / "bin/python", "-m", "pytest", "-q", "-o", "addopts=", "-p", "to_atoll", "-p", "no:cacheprovider", "test_session.py", "-k", "[sqlite]"]
    assert check("django-redis", command, tests, r"(\d+) passed", PYTHONPATH=f"{tmp_path}:{tests}")


@pytest.mark.parametrize(("store", "dsn"), [("redisstore", "{}"), ("goredisstore", "redis://{}/3")], ids=["redigo", "go-redis"])
def test_scs(address, store, dsn):
    command = ["go", "test", "-count=1", "-v", f"github.com/alexedwards/scs/{store}"]
    assert check(store, command, install("scs") / "go", "^--- PASS", SCS_REDIS_TEST_DSN=dsn.format(address))
