"""A real Kubernetes control plane on loopback: etcd, the API server and its controllers. It has no nodes, so pods stay Pending."""

import contextlib
import json
import os
import secrets
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.support.harness import START_S, eventually, free_ports
from tests.support.tools import conda

PACKAGES = ["etcd=3", "kubernetes-server=1.34", "kubernetes-client=1.34"]
CONTROLLERS = "statefulset,garbagecollector,serviceaccount,pvc-protection,persistentvolume-binder"


def write_credentials(folder: Path, port: int) -> None:
    token = secrets.token_hex(16)
    (folder / "tokens").write_text(f"{token},admin,1,system:masters\n")
    subprocess.run(["openssl", "genrsa", "-out", folder / "key", "2048"], check=True)
    cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(folder / "apiserver.crt")}
    config = {
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    (folder / "config").touch(0o600)
    (folder / "config").write_text(json.dumps(config))


@contextlib.contextmanager
def control_plane(folder: Path) -> Iterator[dict[str, str]]:
    """Yields an environment in which kubectl and Helm know only this cluster. The logs go to `folder`."""
    path = os.pathsep.join([*(str(conda(package)) for package in PACKAGES), os.environ["PATH"]])
    environment = {"PATH": path, "HOME": str(folder), "KUBECONFIG": str(folder / "config")}
    port = free_ports("127.0.0.1", range(3))
    etcd = f"http://127.0.0.1:{port + 1}"
    write_credentials(folder, port)

    def is_ready() -> bool:
        return subprocess.run(["kubectl", "get", "--raw=/readyz", "--request-timeout=20s"], env=environment, capture_output=True, check=False).returncode == 0

    with contextlib.ExitStack() as stack:

        def start(program: str, *options: str) -> None:
            log = stack.enter_context((folder / f"{program}.log").open("w"))
            process = stack.enter_context(subprocess.Popen([program, *options], cwd=folder, env=environment, stdout=log, stderr=log))
            stack.callback(process.kill)

        start("etcd", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}", f"--listen-peer-urls=http://127.0.0.1:{port + 2}", "--unsafe-no-fsync")
        start(
            "kube-apiserver", f"--etcd-servers={etcd}", f"--secure-port={port}", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/24", "--cert-dir=.", "--token-auth-file=tokens",
            "--service-account-issuer=test", "--service-account-key-file=key", "--service-account-signing-key-file=key",
        )  # fmt: skip
        eventually("the API server is ready", is_ready, START_S, 2)
        start("kube-controller-manager", "--kubeconfig=config", f"--controllers={CONTROLLERS}", "--leader-elect=false", "--secure-port=0")
        yield environment
