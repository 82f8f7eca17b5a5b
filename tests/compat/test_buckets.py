"""Bucket properties during a rolling upgrade."""

import subprocess

import pytest

from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import request

pytestmark = [pytest.mark.upgrade, pytest.mark.isolated]


def test_single_properties_are_set_at_old_and_new_hosts(binary, old_binary):
    with Hosts(old_binary, 3) as hosts:

        def bucket_set(k, *options):
            command = [binary, "--endpoint", hosts.url(k), "bucket", "set", "logins", *options]
            return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stderr

        hosts.kill(3)
        bucket_set(1, "--delete-wins", "--feed-s", "1h")
        assert "cursors" in bucket_set(1, "--feed-s", "2h")
        hosts.binary = str(binary)
        hosts.start(3)
        hosts.ready(3)
        eventually("the old hosts count for the majority", lambda: "majority" not in bucket_set(3, "--ttl-s", "1m"))
        found = request("GET", f"{hosts.url(3)}/v1/buckets/logins").json()
        assert (found["props"]["ttl_s"], found["delete_wins"], found["feed_s"]) == (60, True, 7200)
