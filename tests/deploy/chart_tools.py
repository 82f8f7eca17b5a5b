"""Helm 3, Helm 4, and the Node.js tools of the chart."""

import pathlib

from tests.support.tools import CACHE, conda, locked, node_modules

HELMS = {"helm3": "kubernetes-helm=3.18", "helm4": "kubernetes-helm=4"}


def installed() -> pathlib.Path:
    """The directory with `bin/helm3`, `bin/helm4` and `node/node_modules`."""
    folder = CACHE / "deploy"
    node_modules("deploy/node", "deploy/package.json")
    with locked("helm"):
        (folder / "bin").mkdir(exist_ok=True)
        for name, package in HELMS.items():
            link, helm = folder / "bin" / name, conda(package) / "helm"
            if link.resolve() != helm.resolve():
                link.unlink(missing_ok=True)
                link.symlink_to(helm)
    return folder
