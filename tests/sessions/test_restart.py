"""`AUTH` with a key of the cluster, at a host that is still starting."""

import contextlib
import re
import ssl
import subprocess
import time
from pathlib import Path

import pytest

from tests.sessions.servers import LOOPBACK
from tests.support.harness import Dev, eventually, free_base
from tests.support.resp import Connection

pytestmark = pytest.mark.sessions

# REDIS_API_KEYS_WAIT of the router. On a busy machine, a start can take longer.
KEYS_WAIT_S = 5


def test_auth_waits_for_the_keys(binary: Path, tmp_path: Path) -> None:
    base = free_base(3)
    data = tmp_path / ".atoll-dev"

    def atoll(*words: str | Path) -> str:
        return subprocess.check_output([binary, *words], cwd=tmp_path, text=True)

    def is_accepted() -> bool:
        began = time.monotonic()
        with Connection(LOOPBACK, base + 2, tls) as redis:
            reply = redis.ask("AUTH", key)
        has_waited = time.monotonic() - began >= KEYS_WAIT_S
        assert not reply.is_error() or (has_waited and reply.is_error(b"TRYAGAIN")) or reply.is_error(b"LOADING"), reply
        return not reply.is_error()

    with Dev(binary, data, "--base-port", base, "--secure"), contextlib.ExitStack() as stack:
        tls = ssl.create_default_context(cafile=data / "ca.crt")
        access = [f"--endpoint=https://{LOOPBACK}:{base}", f"--ca={data}/ca.crt", f"--api-key-file={data}/admin-key"]
        key = re.findall(r"atoll_app_\S+", atoll("keys", "new", "app", "--scope", "read", "--bucket", "redis-0", *access))[0]
        atoll("dev", "stop", "1")
        stack.enter_context(subprocess.Popen([binary, "dev", "start", "1"], cwd=tmp_path))
        eventually("the key is accepted", is_accepted, pause_s=0.005)
