"""The life of a link that `atoll region link` makes between secured clusters."""

import contextlib
import json
import os
import ssl
import subprocess

import pytest

from tests.support.harness import Dev, eventually, free_base
from tests.support.http import request

pytestmark = pytest.mark.regions


class Site:
    def __init__(self, binary, name, folder, stack):
        self.binary = binary
        self.name, self.data, base = name, folder / name, free_base(2)
        stack.enter_context(Dev(self.binary, self.data, "--base-port", base, "--hosts", 1, "--secure"))
        self.url, self.ca, self.key = f"https://127.0.0.1:{base}", self.data / "ca.crt", self.data / "admin-key"

    def run(self, *words, code=0):
        env = {"ATOLL_ENDPOINT": self.url, "ATOLL_CA_FILE": self.ca, "ATOLL_API_KEY_FILE": self.key, "ATOLL_TIMEOUT_MS": "30000"}
        done = subprocess.run([self.binary, *map(str, words)], env=os.environ | env, input="", capture_output=True, text=True, timeout=300, check=False)
        assert code in (None, done.returncode), f"{words}: {done.returncode} {done.stdout} {done.stderr}"
        return done.stdout + done.stderr

    def shows(self, text, *words):
        eventually(f"{words} shows {text!r} in {self.name}", lambda: text in self.run(*words, code=None), 120, 1)

    def link(self, other, *more, code=0):
        remote = ["--remote-ca", other.ca, "--remote-api-key-file", other.key]
        return self.run("region", "link", other.name, other.url, "--local-name", self.name, *remote, *more, code=code)

    def http(self, method, path, context=None):
        headers = {"Authorization": f"Bearer {self.key.read_text().strip()}"} | ({"X-Atoll-Context": context} if context else {})
        return request(method, f"{self.url}/v1/{path}", None, headers, 60, ssl.create_default_context(cafile=self.ca))

    def sends(self, other, key):
        """A write arrives there, and its context from here deletes it there."""
        self.run("put", "notes", key, "arrived")
        other.shows("arrived", "get", "notes", key)
        context = self.http("GET", f"kv/notes/{key}").context
        eventually("the context is accepted", lambda: other.http("DELETE", f"kv/notes/{key}", context).status == 204)

    @contextlib.contextmanager
    def storage_with(self, **secrets):
        self.run("dev", "stop", 1, "--service", "storage-node", "--data", self.data, code=None)
        command = [self.binary, "storage-node", "--exit-on-stdin-eof", "--config", self.data / "host-1/storage-node.toml"]
        command += [f"--set={name}={value}" for name, value in secrets.items()]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
            self.shows("from eu", "get", "notes", "old")
            yield


def mistakes_link_nothing(eu, us):
    eu.run("put", "notes", "old", "from eu")
    eu.run("bucket", "set", "sessions", "--delete-wins")
    eu.run("bucket", "set", "carts", "--reconciliation", "lww")
    eu.run("put", "carts", "ann", "book")
    us.run("put", "carts", "bob", "pen")
    assert "this cluster" in eu.link(eu, code=2)
    assert "--remote-api-key-file" in eu.run("region", "link", "us", us.url, "--remote-ca", us.ca, code=1)
    assert "--merge-data" in eu.link(us, code=4)
    assert "--local-url" in eu.link(us, "--merge-data", "--local-url", us.url, code=4)
    assert all("no other region" in site.run("region", "list") for site in (eu, us))


def a_conflict_holds_back_one_bucket(eu, us):
    assert "held back until their properties are equal: carts" in eu.link(us, "--merge-data", code=75)
    assert "from eu" in us.run("get", "notes", "old")
    assert "delete_wins" in us.run("bucket", "get", "sessions")
    assert "siblings" in us.run("bucket", "get", "carts")
    us.run("get", "carts", "ann", code=3)
    us.run("bucket", "set", "carts", "--reconciliation", "lww")
    us.shows("book", "get", "carts", "ann")
    eu.shows("pen", "get", "carts", "bob")


def a_second_run_renews_credentials_that_no_file_shows(eu, us):
    assert "linked and in sync" in us.link(eu)
    eu.sends(us, "a")
    us.sends(eu, "b")
    eu.run("backup", "--out", eu.data / "backup")
    texts = [file.read_bytes() for file in eu.data.rglob("*") if file.is_file()] + [eu.http("GET", "ring").body]
    assert not any(b"atoll_region-link_" in text for text in texts)


def a_key_that_is_revoked_in_one_region_is_reported(eu, us):
    files = [site.data / "keys.json" for site in (eu, us)]
    eu.run("keys", "new", "shop", "--scope", "read", "--bucket", "*", "--file", files[0])
    mine, theirs = (json.loads(file.read_text()) for file in files)
    theirs["keys"] += [key for key in mine["keys"] if key["id"] == "shop"]
    files[1].write_text(json.dumps(theirs))
    eu.run("keys", "revoke", "shop", "--file", files[0])
    eu.shows("revoked here but valid there: shop", "region", "list")
    us.shows("revoked there but valid here: shop", "health")
    us.run("keys", "revoke", "shop", "--file", files[1])
    eventually("the warning ends", lambda: "revoked" not in eu.run("region", "list"))


def the_link_survives_a_rotation_of_the_secret(eu, us):
    old, new = json.loads((us.data / "cluster.json").read_text())["secret"], "n3w-" + os.urandom(32).hex()
    with us.storage_with(cluster_secret=new, cluster_secret_previous=old):
        us.sends(eu, "c")
    with us.storage_with(cluster_secret=new):
        us.sends(eu, "d")
        eu.sends(us, "e")
    us.run("dev", "start", 1, "--data", us.data)
    us.shows("a cluster secret that this host does not have", "region", "list")
    us.link(eu)


def a_new_host_inherits_the_link(eu, us):
    eu.run("dev", "add-host", "--data", eu.data)
    eu.run("join", "host-2", "--wait", "--yes")
    for number in range(10):
        eu.sends(us, f"f{number}")
    eu.run("bucket", "set", "pairs", "--n", 2, "--wait")
    eu.run("put", "pairs", "k", "v")
    eu.shows("equal: pairs", "region", "list")
    assert "equal: pairs" in eu.run("region", "sync", "--wait", code=75)
    eu.sends(us, "g")
    eu.run("bucket", "set", "pairs", "--regions", "none", "--n", 1)
    us.shows("none", "bucket", "get", "pairs")


def a_third_region_joins_and_is_forgotten(eu, us):
    with contextlib.ExitStack() as stack:
        asia = Site(eu.binary, "asia", eu.data.parent, stack)
        assert "link asia with us too" in eu.link(asia)
        us.link(asia)
        asia.sends(us, "h")
        for site in (eu, us):
            site.run("region", "forget", "asia", "--yes", "--force")
        asia.shows("it has forgotten this region", "region", "list")
        assert "forgotten" in eu.link(asia, "--merge-data", code=4)


def buckets_are_region_local_by_default(eu, us):
    assert "notes" in eu.run("bucket", "defaults", "--regions", "none", code=4)
    eu.run("bucket", "defaults", "--regions", "none", "--yes")
    us.shows("none", "bucket", "get", "drafts")
    us.run("put", "drafts", "k", "private")
    for site in (us, eu):
        site.run("bucket", "set", "notes", "--regions", "all")
    us.sends(eu, "i")
    eu.run("bucket", "defaults", "--regions", "all", "--yes")
    eu.shows("equal: *", "region", "list")
    eu.run("region", "sync", "--wait", code=75)
    eu.run("get", "drafts", "k", code=3)


STEPS = [
    mistakes_link_nothing,
    a_conflict_holds_back_one_bucket,
    a_second_run_renews_credentials_that_no_file_shows,
    a_key_that_is_revoked_in_one_region_is_reported,
    the_link_survives_a_rotation_of_the_secret,
    a_new_host_inherits_the_link,
    a_third_region_joins_and_is_forgotten,
    buckets_are_region_local_by_default,
]


def test_life_of_a_link(binary, tmp_path):
    with contextlib.ExitStack() as running:
        sites = [Site(binary, name, tmp_path, running) for name in ("eu", "us")]
        try:
            for step in STEPS:
                step(*sites)
        except Exception:
            print(*(site.run("region", "list", code=None) for site in sites))
            raise
