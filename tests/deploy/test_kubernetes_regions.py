"""Two releases of the chart as regions, in the cluster that `kubectl` points to. It must enforce network policies."""

import argparse
import json
import pathlib
import tempfile

import pytest

from tests.deploy.kubernetes import RELEASE, Release, run
from tests.support.harness import until
from tests.support.tools import ROOT

pytestmark = pytest.mark.kubernetes

SECURED = "tls.enabled=true,redis.enabled=true,networkPolicy.allowExternal=false,podAntiAffinity.type=soft,replicaCount=1,ring.replicationFactor=1"


class Site(Release):
    """A release that the other one reaches at a node port."""

    def __init__(self, name: str, options: argparse.Namespace, folder: pathlib.Path):
        super().__init__(ROOT, options, folder)
        self.namespace += f"-{name}"
        self.ca, self.key = folder / f"{name}.crt", folder / f"{name}.key"

    def install(self) -> None:
        values = ["-f", str(self.options.values)] if self.options.values else []
        self.upgrade(SECURED, command=("install", "--create-namespace", *values))
        self.ca.write_text(self.secret("atoll-tls", "ca.crt"))
        self.key.write_text(self.secret("atoll-auth", "admin-key"))

    def settled(self) -> None:
        self.kubectl("rollout", "status", "statefulset", RELEASE, "--timeout=15m")

    def expose(self) -> None:
        """Adds the Service, and the addresses of the nodes to the certificate."""
        self.upgrade("regionLink.enabled=true,regionLink.type=NodePort", f"tls.extraNames={{{','.join(self.nodes.values())}}}")
        (port,) = json.loads(self.kubectl("get", "service", f"{RELEASE}-regions", "-o", "json"))["spec"]["ports"]
        assert port["targetPort"] == "http", port
        self.port = port["nodePort"]
        self.url = f"https://{self.pods()[0]['status']['hostIP']}:{self.port}"

    def outside(self, *words: object) -> str:
        """The command line on this machine."""
        return run(self.options.atoll, "--endpoint", self.url, "--ca", self.ca, "--api-key-file", self.key, "--timeout-ms", 20_000, *words)

    def shows(self, text: str, *words: object) -> None:
        def look() -> bool | str:
            try:
                return text in (shown := self.outside(*words)) or shown
            except RuntimeError as error:
                return str(error)

        until(f"{words} shows {text} in {self.namespace}", 300, look)

    def is_blocked(self, other: Site, port: int) -> bool:
        """Whether a connection from a pod to this port of the other release gets no response at all."""
        url = f"http://{other.pods()[0]['status']['podIP']}:{port}"
        try:
            self.kubectl("exec", f"{RELEASE}-0", "-c", "request-router", "--", "atoll", "--endpoint", url, "--timeout-ms", 8_000, "status")
        except RuntimeError as error:
            print(f"     port {port}: {str(error).split('status: ')[-1].splitlines()[0]}", flush=True)
            return any(words in str(error) for words in ("timed out", "deadline", "no response within"))
        return False


def story(eu: Site, us: Site) -> None:
    for site in (eu, us):
        site.install()
    pods = [site.pods()[0]["metadata"]["uid"] for site in (eu, us)]
    for site in (eu, us):
        site.expose()
    (redis,) = (port["containerPort"] for of in us.pods()[0]["spec"]["containers"] for port in of.get("ports", []) if port["name"] == "redis")
    for site, other in ((eu, us), (us, eu)):
        # With the Redis port, so that only the policy of the receiver can block it.
        site.upgrade(f"regionLink.remotePorts={{7700,{other.port},{redis}}}")
        site.shows("healthy", "health")
    eu.outside("put", "notes", "before", "from eu")
    print(eu.outside("region", "link", "us", us.url, "--local-name", "eu", "--remote-ca", us.ca, "--remote-api-key-file", us.key), flush=True)
    assert "from eu" in us.outside("get", "notes", "before")
    us.outside("put", "notes", "after", "from us")
    eu.shows("from us", "get", "notes", "after")
    assert pods == [site.pods()[0]["metadata"]["uid"] for site in (eu, us)], "a pod was restarted"
    print("ok   linked without a restart", flush=True)
    assert [eu.is_blocked(us, port) for port in (7700, redis)] == [False, True]
    print("ok   the other region reaches the routers, and not the Redis port", flush=True)
    eu.upgrade("replicaCount=2")
    eu.shows(f"{RELEASE}-1", "status")
    eu.shows("healthy", "health", "--strict")
    eu.shows("in sync", "region", "sync", "--wait")
    print("ok   a new pod inherits the link", flush=True)


def test_linked_releases(binary, values=None):
    options = argparse.Namespace(atoll=binary, values=values)
    with tempfile.TemporaryDirectory() as folder:
        sites = [Site(name, options, pathlib.Path(folder)) for name in ("eu", "us")]
        try:
            story(*sites)
        finally:
            run("kubectl", "delete", "namespace", *(site.namespace for site in sites), "--ignore-not-found", "--timeout=5m")
