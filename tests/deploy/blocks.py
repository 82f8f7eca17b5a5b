"""The fenced blocks of all pages for users, the commands in them, and the test that runs each."""

import collections
import hashlib
import pathlib
import re
import shlex
from typing import NamedTuple

PAGES = ["README.md", "docs/**/*.md", "bench/*.md", "client-lib/*.md", "docker/*.md", "helm/atoll/*.md"]
FENCE = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$|^## (.+?)$", re.MULTILINE | re.DOTALL)
# Blocks that another test reads from their page: by page, and by the language and the first words.
READ = {
    ("client-lib/README.md", "toml"): "crates",
    ("client-lib/README.md", "rust"): "crates",
    ("docs/api.md", "python import json"): "clients",
    ("docs/api.md", "python import time"): "clients",
    ("docs/carts.md", "python"): "orders",
    ("docs/modelling.md", "python"): "orders",
    ("docs/once.md", "python"): "examples",
    ("docs/feed.md", "python"): "clients",
    ("docs/monitoring.md", "rate("): "monitoring",
    ("docs/monitoring.md", "curl"): "monitoring",
    ("docs/install.md", "sudo apt install"): "package",
    ("docs/install.md", "atoll prepare host-1"): "bundles",
    ("docs/install.md", "ssh root@host-1 tar"): "bundles",
    ("docs/install.md", ". atoll-cluster/client.env"): "bundles",
    ("docs/install.md", "atoll prepare host-4"): "bundles",
    ("docs/install.md", "atoll prepare --renew"): "bundles",
    ("docs/install.md", "atoll prepare host-2"): "bundles",
    ("docs/install.md", "KEY=$(atoll keys new admin-2"): "bundles",
    ("docs/install.md", "sudo /usr/share/atoll/make-secrets"): "package",
    ("docs/install.md", "ADDRESS="): "package",
    ("docs/install.md", "sudo systemctl"): "package",
    ("docs/install.md", "export ATOLL_API_KEY"): "package",
    ("docs/install.md", "curl"): "package",
    ("docs/install.md", "ROUTER_OPTIONS="): "package",
    ("docs/upgrade.md", "export ATOLL_ENDPOINT"): "package",
    ("docs/upgrade.md", "atoll export"): "upgrade",
    ("docs/install.md", "sudo tar"): "package",
    ("docs/install.md", "cargo install"): "crates",
    ("docs/monitoring.md", "helm upgrade"): "kubernetes",
    ("docs/operations.md", "atoll safe-to-stop"): "package",
    ("docs/runbooks/AtollFilesSetAside.md", "STAMP="): "volumes",
    ("bench/README.md", "cargo build"): "performance",
    ("bench/README.md", "just cost target"): "performance",
    ("bench/README.md", "just cost tail"): "performance",
    ("bench/README.md", "perf record"): "performance",
    ("docs/proxies.md", "openssl req"): "proxies",
    ("docs/proxies.md", "METRICS_LISTEN="): "proxies",
    ("docs/proxies.md", "atoll prepare"): "proxies",
    ("docs/proxies.md", "nginx"): "proxies",
    ("docs/proxies.md", "haproxy"): "proxies",
    ("docs/redis.md", "python def remember"): "migration",
    ("docs/redis.md", "python import os"): "recipes",
    ("docs/redis.md", "js"): "recipes",
    ("docs/redis.md", "ruby"): "recipes",
    ("docs/redis.md", "php"): "recipes",
    ("docs/redis.md", "ini"): "recipes",
    ("docs/redis.md", "java"): "recipes",
    ("docs/redis.md", "go"): "recipes",
    ("helm/atoll/README.md", "yaml networkPolicy"): "chart",
    ("helm/atoll/README.md", "yaml podSecurityContext"): "chart",
    ("helm/atoll/README.md", "yaml router"): "chart",
    ("helm/atoll/UPGRADING.md", "kubectl get pvc"): "volumes",
    ("helm/atoll/UPGRADING.md", "kubectl delete"): "volumes",
    ("helm/atoll/UPGRADING.md", "helm uninstall"): "volumes",
    ("helm/atoll/README.md", "(umask 077; set -C; atoll keys new"): "gitops",
    ("helm/atoll/README.md", "yaml replicaCount"): "gitops",
}
# Blocks that a test runs in its own words, with the sum of the text that it had in mind.
TOLD = {
    ("docker/README.md", "docker build"): ("dockerfile", "dc21cc53"),
    ("docker/README.md", "sudo docker/make-secrets"): ("compose", "4205c630"),
    ("docker/README.md", "docker compose"): ("compose", "395ecd2e"),
    ("docker/README.md", "docker run"): ("compose", "874bd894"),
    ("docs/redis.md", "atoll import"): ("migration", "2b780131"),
    ("docs/runbooks/AtollDiskProblem.md", "atoll damaged"): ("last_copy", "8858cd1c"),
    ("helm/atoll/README.md", "helm install"): ("kubernetes", "44c7a552"),
    ("helm/atoll/README.md", "helm upgrade"): ("kubernetes", "bdc0b2d1"),
    ("helm/atoll/UPGRADING.md", "helm upgrade"): ("kubernetes", "5c073271"),
    ("helm/atoll/UPGRADING.md", "kubectl drain"): ("kubernetes", "4ce1dc0a"),
}
# Blocks that no test runs.
NOWHERE = {
    ("README.md", "cargo run -- dev"): "compiles; the sessions of the page run on what it starts",
    ("README.md", "cargo test"): "is the first part of continuous integration itself",
    ("docs/errors.md", "json"): "an answer; the test `error_docs` writes the page",
    ("docs/failover-reference.md", "toml"): "needs two sites; `atoll dev --regions 2` writes such a table",
    ("docs/sizing.md", "bytes per host"): "formulas",
    ("docs/sizing.md", "busy cores"): "formulas",
    ("docs/sizing.md", "IOPS per volume"): "formulas",
    ("helm/atoll/README.md", "yaml apiVersion"): "needs cert-manager",
    ("docs/retries.md", "text"): "pseudocode",
}


class Block(NamedTuple):
    """What is between two fences, without the indentation of a list."""

    page: str
    section: str
    language: str
    text: str

    @property
    def is_drawing(self) -> bool:
        return "──" in self.text

    @property
    def sum(self) -> str:
        """Another one for each text."""
        return hashlib.sha256(self.text.encode()).hexdigest()[:8]

    def find(self, table: dict[tuple[str, str], object]) -> object | None:
        """Its entry in a table by language and first words."""
        words = f"{self.language} {self.text}".lstrip()
        return next((value for (page, start), value in table.items() if page == self.page and words.startswith(start)), None)


def blocks(root: pathlib.Path, page: str) -> list[Block]:
    """Those of a page, in order."""
    found, section = [], ""
    for indent, language, text, heading in FENCE.findall((root / page).read_text()):
        section = heading or section
        if not heading:
            found.append(Block(page, section, language, re.sub(rf"^{indent}", "", text, flags=re.MULTILINE)))
    return found


def is_whole(command: str) -> bool:
    """Whether the next line does not belong to it."""
    document = re.search(r"<<'(\w+)'", command)
    if document:
        return command.endswith(f"\n{document[1]}")
    try:
        shlex.split(command, comments=True)
    except ValueError:
        return False
    return not command.endswith(("\\", "|"))


def steps(text: str) -> list[tuple[str, str]]:
    """Each command of a block, and what the block says that it prints. Where `$` marks commands, lines before the first one are
    printed by an empty command. Without any `$` all lines are commands."""
    is_session, found = re.search(r"^\$ ", text, re.MULTILINE), []
    lines = collections.deque(text.splitlines())
    while lines:
        line = lines.popleft()
        if is_session and not line.startswith("$ "):
            command, said = found.pop() if found else ("", "")
            found.append((command, f"{said}{line}\n"))
            continue
        command = line.removeprefix("$ ") if is_session else line
        while lines and (lines[0].startswith("> ") or not is_whole(command)):
            command += f"\n{lines.popleft().removeprefix('> ')}"
        found.append((command, ""))
    return found


def tests(root: pathlib.Path, here: set[str]) -> tuple[collections.Counter, list[str]]:
    """The number of blocks that each test runs, and what is wrong with the tables. `here` are the pages of this test."""
    everything = [block for pattern in PAGES for path in sorted(root.glob(pattern)) for block in blocks(root, str(path.relative_to(root)))]
    read = {block.text: test for block in everything if (test := block.find(READ))}
    count, wrong = collections.Counter(), []
    for block in everything:
        name = f"{block.page}: {block.text.splitlines()[0][:80]}"
        told, text = block.find(TOLD) or ("", block.sum)
        if text != block.sum:
            wrong.append(f"{name}: has changed. If the {told} test does the same, its sum in blocks.py is {block.sum}")
        test = read.get(block.text) or told or (block.find(NOWHERE) and "none") or (block.page in here and "pages")
        if test:
            count[test] += 1
        elif not block.is_drawing:
            wrong.append(f"{name}: no test runs it")
    unused = [entry for table in (READ, TOLD, NOWHERE) for entry in table if not any(block.find({entry: True}) for block in everything)]
    return count, [*wrong, *(f"{page}: no block begins with {start}" for page, start in unused)]


def own(root: pathlib.Path, part: str, others: list[str]) -> list[Block]:
    """The blocks that test_pages.py runs itself, of a page or of one of its sections: `PAGE#SECTION`. A page has those sections that are
    not among the others."""
    page, _, section = part.partition("#")
    return [
        block for block in blocks(root, page)
        if (block.section == section if section else f"{page}#{block.section}" not in others)
        and not (block.language not in ("", "console") or block.is_drawing or any(block.find(table) for table in (READ, TOLD, NOWHERE)))
    ]
