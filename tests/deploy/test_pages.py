"""What pages show, as printed: every command runs in the order of its page, on the ports that it names, in a network of its own, and answers
with the lines that the page has, if it has any. A block that no test runs is a failure."""

import contextlib
import os
import pathlib
import re
import secrets
import shlex
import subprocess
import tempfile
import time
from collections.abc import Iterator
from typing import Self

import pytest

from tests.deploy import blocks, names, references
from tests.deploy.scenes import BEFORE, FUNCTIONS, INSTEAD, REPEATED, SCENES, SETTINGS, Scene
from tests.support.harness import START_S, until
from tests.support.isolation import run_isolated
from tests.support.tools import ROOT

pytestmark = pytest.mark.ci

# openssl makes no expired certificate. `cargo test --workspace --test integration tls` has one.
OTHERWISE = ["old.crt"]
END = "the command has ended with"
# The shortest time for which a router or agent waits for the other processes. No setting lengthens it.
FAN_OUT_S = 0.5
NO_MAJORITY = "a majority of the hosts has not stored the change yet"
# Parts that differ from run to run: ids, contexts, times, numbers, and the width of columns that have them.
NUMBER = re.compile(r"\d+(\.\d+)?( [KMG]iB)?")
VARYING = [
    (re.compile(r"[A-Za-z]{3}, \d\d [A-Za-z]{3} \d{4} [\d:]+ GMT|\d{4}-\d\d-\d\dT[\d:.]+Z"), "TIME"),
    (re.compile(r"atoll_[a-z]+_[\w-]{40,}|[\w-]{60,}|\b(?=\w*\d)[0-9a-f]{8,}\b"), "ID"),
    (NUMBER, "0"),
    (re.compile(r"\s+"), " "),
]
# Lines whose numbers are always the same.
STABLE = re.compile(r'HTTP/|x-atoll-siblings|"?\{\\?"(book|pen|type)')
# Lines that show a moment: how far a transfer is, what a load has met.
MOMENTS = re.compile(r"^(to copy|host-\d +\d+ |0 partitions to move|hints +0|server-timing|x-atoll-(acks|primaries|coordinator))")
# Rows of commands with what is good of their answers.
QUESTIONS = re.compile(r"^\| check \| command \| expected \|\n\|[-|]+\|\n((?:\|.*\n)+)", re.MULTILINE)


def shown(text: str) -> list[str]:
    """Its lines without what varies."""
    lines = []
    for line in text.splitlines():
        is_stable = STABLE.match(line)
        for pattern, word in VARYING:
            line = line if is_stable and pattern is NUMBER else pattern.sub(word, line)
        if line.strip() and not MOMENTS.match(line):
            lines.append(line.strip())
    return lines


def is_like(line: str, said: str) -> bool:
    """Whether a line of a page is one that was said. A word that ends with `…` stands for anything."""
    return re.fullmatch(".*".join(map(re.escape, re.split(r"[\w-]*…", line))), said) is not None


class Shell:
    """One shell for all commands of a scene."""

    def __init__(self, folder: pathlib.Path, atoll: pathlib.Path):
        self.folder = folder
        # curl draws its progress if it does not write to a terminal.
        (folder / ".curlrc").write_text("no-progress-meter\n")
        # Other tests may keep the machine busy.
        environment = {**os.environ, "PATH": f"{atoll.parent}:{os.environ['PATH']}", "CURL_HOME": str(folder), "ATOLL_TIMEOUT_MS": "20000"}
        self.process = subprocess.Popen(["bash"], cwd=folder, env=environment, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT)

    def __enter__(self) -> Self:
        self.run(FUNCTIONS)
        return self

    def __exit__(self, *_: object) -> None:
        self.process.stdin.close()
        self.process.wait()

    def run(self, command: str) -> tuple[int, str]:
        """Its exit code, and what it prints."""
        self.process.stdin.write(f"{command}\nprintf '\\n{END} %s\\n' $?\n")
        self.process.stdin.flush()
        said = ""
        for line in self.process.stdout:
            if line.startswith(END):
                return int(line.split()[-1]), said
            said += line
        raise RuntimeError(f"the shell has ended: {said}")


def files(folder: pathlib.Path) -> None:
    """Keys and certificates with the faults that their names say."""
    for name, text, mode in [("short", "abcde", 0o600), ("open", "0" * 64, 0o644), ("good", secrets.token_hex(32), 0o600)]:
        (folder / name).write_text(text)
        (folder / name).chmod(mode)
    for name, days in [("tls", 1), ("other", 1)]:
        command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", str(days), "-subj", "/CN=atoll", "-addext", "subjectAltName=DNS:atoll"]
        subprocess.run([*command, "-keyout", f"{name}.key", "-out", f"{name}.crt"], cwd=folder, check=True, capture_output=True)
    (folder / "open.key").write_bytes((folder / "tls.key").read_bytes())
    (folder / "open.key").chmod(0o644)


def told(table: dict[str, str], text: str) -> str | None:
    """What a table of `scenes.py` has for a text that begins so."""
    return next((value for start, value in table.items() if text.startswith(start)), None)


def differs(command: str, missing: str, said: str) -> str:
    return f"$ {command.splitlines()[0][:150]}\n  the page has: {missing}\n  it says: {said.strip()[:1500]}"


def lacking(expected: str, said: str) -> list[str]:
    """The lines of a page that a command has not printed in their order."""
    if not expected.strip():
        return ["nothing"] if said.strip() else []
    rest = iter(shown(said))
    return [line for line in shown(expected) if line != "..." and not any(is_like(line, other) for other in rest)]


def run_past_stalls(shell: Shell, command: str) -> tuple[int, str]:
    """Runs a command. Like its reader, it tries again when `atoll` has waited for other processes in vain and says so."""
    end = time.monotonic() + 90
    while True:
        began = time.monotonic()
        code, said = shell.run(command)
        now = time.monotonic()
        is_incomplete = command.startswith("atoll ") and (code == os.EX_TEMPFAIL or NO_MAJORITY in said)
        if not is_incomplete or now - began < FAN_OUT_S or now > end:
            return code, said


def step(shell: Shell, command: str, expected: str, is_session: bool) -> Iterator[str]:
    """Runs a command; what it prints differs from the page, or it fails where the page has only commands."""
    before = told(BEFORE, command)
    if before:
        code, said = shell.run(before)
        if code:
            yield differs(before, "success", said)
    really = command
    for words, other in INSTEAD.items():
        really = really.replace(words, other)
    for _ in range(120 if command in REPEATED else 1):
        code, said = run_past_stalls(shell, really)
        missing = lacking(expected, said) if is_session else [f"success, not {code}"] * bool(code)
        if not missing:
            break
        time.sleep(0.5)
    if missing:
        yield differs(command, missing[0], said)


def block(shell: Shell, text: str, dev: str | None) -> Iterator[str]:
    """Runs the commands of a block."""
    is_session = re.search(r"^\$ ", text, re.MULTILINE) is not None
    for command, expected in blocks.steps(text):
        # The scene has begun with it.
        if command != dev and not any(word in command for word in OTHERWISE):
            yield from step(shell, command, expected, is_session)


def questions(shell: Shell, page: str) -> Iterator[str]:
    """Commands of a table whose answers lack what the page calls good, also a while later."""
    for rows in QUESTIONS.findall(page):
        for row in rows.splitlines():
            _, command, good = (cell.strip() for cell in row.strip("| ").split(" | "))
            command, wanted = command.strip("`"), [" ".join(words.split()) for words in re.findall(r"`([^`]+)`", good)]
            end = time.monotonic() + 90
            while True:
                code, said = shell.run(command)
                missing = [words for words in wanted if words not in " ".join(said.split())]
                if not (code or missing) or time.monotonic() > end:
                    break
                time.sleep(0.5)
            if code or missing:
                yield differs(command, (missing or ["success"])[0], said)


def pages(root: pathlib.Path, shell: Shell, scene: Scene) -> Iterator[str]:
    """All that differs."""
    others = [part for scene in SCENES for part in scene.parts]
    for part in scene.parts:
        settings = []
        if "#" not in part:
            yield from questions(shell, (root / part).read_text())
        for one in blocks.own(root, part, others):
            if one.text.startswith("["):
                settings += [one.text] * (one.text not in settings)
            else:
                yield from block(shell, one.text, scene.dev)
        if settings:
            (shell.folder / "settings.toml").write_text("\n".join(settings))
            yield from step(shell, SETTINGS.strip(), '{"book":1}', True)


@contextlib.contextmanager
def own_files(folder: pathlib.Path) -> Iterator[None]:
    """Whatever is written to /etc and /var/backups stays here."""
    written, work = folder / "etc", folder / "work"
    written.mkdir()
    work.mkdir()
    subprocess.run(["mount", "-t", "overlay", "overlay", "-o", f"lowerdir=/etc,upperdir={written},workdir={work}", "/etc"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/var/backups"], check=True)
    yield
    subprocess.run(["umount", "--lazy", "/etc"], check=True)


def walk(root: pathlib.Path, atoll: pathlib.Path, scene: Scene) -> None:
    """Fails unless the pages hold."""
    with tempfile.TemporaryDirectory(prefix="atoll-pages-") as path, contextlib.ExitStack() as stack:
        folder = pathlib.Path(path, "here")
        folder.mkdir()
        stack.enter_context(own_files(folder.parent))
        if scene.dev:
            log = stack.enter_context(open(folder / "log", "wb"))
            command = [atoll, *shlex.split(scene.dev)[1:]]
            cluster = stack.enter_context(subprocess.Popen(command, cwd=folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log))
            stack.callback(cluster.terminate)
            until("the cluster is ready", START_S, lambda: "Redis protocol" in (folder / "log").read_text())
            printed = (folder / "log").read_text()
            assert re.search(r"^web console: https?://127\.0\.0\.1:7700/console$", printed, re.MULTILINE), printed
        else:
            files(folder)
        shell = stack.enter_context(Shell(folder, atoll))
        wrong = list(pages(root, shell, scene))
        if scene.dev and "--secure" in scene.dev:
            # The commands that `atoll dev` prints must work with its CA and key.
            commands = re.findall(r"^  (curl .*)", printed, re.MULTILINE)
            assert commands, printed
            for command in commands:
                wrong += step(shell, f"{command} --fail --retry 9", "", False)
    assert not wrong, "\n".join(wrong)


@pytest.mark.root
@pytest.mark.needs("jq", "ip", "openssl", "curl")
@pytest.mark.parametrize("scene", [pytest.param(scene, id=scene.parts[0], marks=[pytest.mark.heavy] * scene.is_heavy) for scene in SCENES])
def test_examples(binary, scene):
    if failure := run_isolated(lambda: walk(ROOT, binary, scene)):
        pytest.fail(failure, pytrace=False)


def test_every_block_is_run():
    count, wrong = blocks.tests(ROOT, {part.partition("#")[0] for scene in SCENES for part in scene.parts})
    print(count)
    assert not wrong, "\n".join(wrong)


def test_names_and_links_exist(binary):
    wrong = [*names.commands(ROOT, binary), *names.values(ROOT), *names.metrics(ROOT)]
    wrong += [*references.properties(ROOT, binary), *references.links(ROOT)]
    assert not wrong, "\n".join(wrong)
