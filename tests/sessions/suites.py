"""The tests of sessions that Django, django-redis and scs ship, unchanged, against `atoll dev`.
Usage: suites.py ATOLL CACHE"""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from harness import Dev, free_base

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


def suites(cache: Path, folder: Path, address: str) -> bool:
    """Runs all of them, each on a database of its own."""
    python = cache / "suites/bin/python"
    (django,), (django_redis,) = ((cache / "suites/sources").glob(f"{name}-*/tests") for name in ("django", "django_redis"))
    (folder / "on_atoll.py").write_text(DJANGO_SETTINGS.format(url=f"redis://{address}/1"))
    (folder / "to_atoll.py").write_text(DJANGO_REDIS_PLUGIN.format(url=f"redis://{address}/2"))
    # The other classes keep their sessions in files, cookies or a database alone.
    classes = [f"sessions_tests.tests.{name}" for name in ("CacheSessionTests", "CacheDBSessionTests", "CacheDBSessionWithTimeZoneTests")]
    # Its other settings are for compression, serializers, sentinels and shards, and only the first that a process loads counts.
    pytest = [python, "-m", "pytest", "-q", "-o", "addopts=", "-p", "to_atoll", "-p", "no:cacheprovider", "test_session.py", "-k", "[sqlite]"]
    go = ["go", "test", "-count=1", "-v"]
    return all([
        check("Django", [python, "runtests.py", "--settings=on_atoll", "--parallel=1", *classes], django, r"^Ran (\d+) tests", PYTHONPATH=str(folder)),
        check("django-redis", pytest, django_redis, r"(\d+) passed", PYTHONPATH=f"{folder}:{django_redis}"),
        check("scs with redigo", [*go, "github.com/alexedwards/scs/redisstore"], cache / "go", "^--- PASS", SCS_REDIS_TEST_DSN=address),
        check("scs with go-redis", [*go, "github.com/alexedwards/scs/goredisstore"], cache / "go", "^--- PASS", SCS_REDIS_TEST_DSN=f"redis://{address}/3"),
    ])


def main() -> int:
    with tempfile.TemporaryDirectory(prefix="atoll-suites-") as name:
        base, folder = free_base(3), Path(name)
        with Dev(sys.argv[1], folder / "data", "--base-port", base):
            return int(not suites(Path(sys.argv[2]), folder, f"127.0.0.1:{base + 2}"))


if __name__ == "__main__":
    sys.exit(main())
