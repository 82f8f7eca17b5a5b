"""`atoll dev` reports a router as ready only after its first heartbeats."""

import subprocess

import pytest

from tests.deploy.devcluster import in_clear
from tests.support.http import request

pytestmark = pytest.mark.ci


def test_a_ready_router_is_no_longer_starting(binary):
    with in_clear(binary, 1) as (port, folder):

        def put():
            return request("PUT", f"http://127.0.0.1:{port}/v1/kv/b/k?timeout_ms=30000", b"v", {"x-atoll-require-serving": "true"}, timeout=40)

        assert put().status == 204
        # Without a storage node, the router stays in `starting` for seconds.
        for action, service in [("stop", "storage-node"), ("stop", "router"), ("start", "router")]:
            subprocess.run([binary, "dev", action, "1", "--service", service, "--data", folder / "data"], check=True)
        assert put().headers["x-atoll-not-serving"] == "no_quorum"
