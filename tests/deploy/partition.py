"""Operations of test_kubernetes.py in which pods are cut off from their peers, while clients and the kubelet still reach them."""

import contextlib
import json
import shlex
import subprocess
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

from tests.deploy.cluster import ask
from tests.support.harness import until
from tests.support.resp import OK, Connection, Reply

if TYPE_CHECKING:
    from tests.deploy.kubernetes import Release

# Longer than routers and probes need to react.
WATCH_S = 30


def endpoints(release: Release) -> set[str]:
    """The pods to which the Service sends clients."""
    slices = json.loads(release.kubectl("get", "endpointslices", "-l", "kubernetes.io/service-name=atoll", "-o", "json"))["items"]
    return {e["targetRef"]["name"] for one in slices for e in one["endpoints"] or [] if e["conditions"]["ready"]}


@contextlib.contextmanager
def cut_off(release: Release, *names: str) -> Iterator[None]:
    pods = release.pods()

    def rules(action: str) -> None:
        for pod in (pod for pod in pods if pod["metadata"]["name"] in names):
            own, peers = pod["status"]["podIP"], ",".join(other["status"]["podIP"] for other in pods if other is not pod)
            shell = shlex.split(release.options.on_node.format(node=pod["spec"]["nodeName"]))
            for source, target in ((own, peers), (peers, own)):
                subprocess.run([*shell, "iptables", "-w", action, "FORWARD", "-s", source, "-d", target, "-j", "DROP"], check=True)

    rules("-I")
    try:
        yield
    finally:
        rules("-D")


def pod_cut_off(release: Release) -> None:
    """Redis clients and HTTP clients with open connections leave the pod."""
    door, node = release.door(), next(iter(release.nodes))
    port = int(release.kubectl("get", "service", "atoll", "-o", "jsonpath={.spec.ports[?(@.name=='redis')].nodePort}"))

    def redis(*command: str) -> Reply:
        with Connection(release.nodes[node], port, door.tls) as link:
            return link.pipeline([("AUTH", door.key), command])[-1]

    def is_open(link: Connection) -> bool:
        with contextlib.suppress(ConnectionError):
            return not link.pipeline([("AUTH", door.key), ("PING",)])[-1].is_error()
        return False

    until("a session is stored", 60, lambda: redis("SET", "session", "alice") == OK)
    with contextlib.ExitStack() as stack:
        links = [stack.enter_context(Connection(release.nodes[node], port, door.tls)) for _ in range(30)]
        kept = [stack.enter_context(door.connect(node, 30)) for _ in range(30)]

        def statuses(path: str) -> set[int]:
            return {connection.request("GET", path).status for connection in kept}

        assert all(map(is_open, links)) and statuses("/v1/ring") == {200}
        with cut_off(release, "atoll-0"):
            begun = time.monotonic()
            until("the pod leaves the Service", 60, lambda: endpoints(release) == {"atoll-1", "atoll-2"})
            print(f"             the pod left the Service after {time.monotonic() - begun:.0f} s", flush=True)
            until("the node routes around it", 30, lambda: not any(redis("PING").is_error() for _ in range(30)))
            assert 0 < sum(map(is_open, links)) < len(links)
            statuses("/v1/ring")
            assert statuses("/v1/kv/redis-0/session?timeout_ms=20000") == {200}
            while time.monotonic() < begun + WATCH_S:
                assert (reply := redis("GET", "session")) == Reply("$", b"alice"), reply
                time.sleep(0.1)
    until("the pod returns", 60, lambda: len(endpoints(release)) == 3)


def all_cut_off(release: Release) -> None:
    """No pod can serve. The Service is never empty, and takes writes with w=1."""
    door = release.door()
    with cut_off(release, "atoll-0", "atoll-1"):
        end = time.monotonic() + WATCH_S
        while time.monotonic() < end:
            assert endpoints(release), "the Service is empty"
            time.sleep(0.3)
        assert len(endpoints(release)) == 3
        for node in door.hosts:
            assert ask(node, "PUT", f"/v1/kv/notes/{node}?w=1&timeout_ms=20000", b"v", 30, door).status == 204
    release.settled()


def all_restart(release: Release) -> None:
    """All pods stop. One alone becomes ready, and then the others return."""
    release.kubectl("scale", "statefulset", "atoll", "--replicas=0")
    until("all pods are gone", 300, lambda: not release.pods())
    release.kubectl("scale", "statefulset", "atoll", "--replicas=1")
    until("a single pod is in the Service", 300, lambda: endpoints(release) == {"atoll-0"})
    release.kubectl("scale", "statefulset", "atoll", "--replicas=3")
    release.settled()
