"""A reader of pages: runs their blocks as printed on the machines of a laboratory, which the pages call by the same names."""

import pathlib

from tests.deploy import blocks
from tests.deploy.lab import run
from tests.deploy.machine import NETWORK, Machine

# Words that lead to a machine: the one that the reader sits at, or another one.
HANDS = r"""
on() { local machine=$1; shift; nsenter --target="${init[$machine]}" --all --wdns=/root "$@"; }
ssh() { local machine=${1#*@}; shift; on "$machine" sh -c "$*"; }
sudo() { on "$here" "$@"; }
atoll() { on "$here" atoll "$@"; }
curl() { on "$here" curl --silent --show-error --fail "$@"; }
"""


class Reader:
    """Knows which blocks are still to be read."""

    def __init__(self, root: pathlib.Path, test: str):
        self.root = root
        self.unread = {entry for entry, reader in blocks.READ.items() if reader == test}

    def text(self, page: str, start: str) -> str:
        """The block that begins so, with the addresses of the laboratory."""
        self.unread.discard((page, start))
        (text,) = {block.text for block in blocks.blocks(self.root, page) if block.find({(page, start): True})}
        return text.replace("10.0.0.", f"{NETWORK}.")

    def run(self, machines: list[Machine], here: Machine, text: str, **variables: str) -> str:
        """What the commands print that the reader types there; RuntimeError if one fails."""
        inits = " ".join(f"[{machine.name}]={machine.init}" for machine in machines)
        environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "DEBIAN_FRONTEND": "noninteractive", **variables}
        script = f"declare -A init=({inits})\nhere={here.name}\n{HANDS}\n{text}"
        return run("bash", "-e", "-o", "pipefail", "-c", script, env=environment)
