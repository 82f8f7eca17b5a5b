"""docs/commands.md: every command, global option and exit code, as `atoll --help` describes them."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

PAGE = "docs/commands.md"
INTRO = """# Commands

`atoll` is both the command-line client and the server. `atoll help COMMAND` shows the arguments and options of a command.
`just generate commands` writes this page from that help.
"""


def help_of(atoll: Path, *command: str) -> str:
    """The short help, with each entry on one line."""
    return subprocess.run([atoll, *command, "-h"], capture_output=True, text=True, check=True, env={"COLUMNS": "1000"}).stdout


def entries(text: str, heading: str) -> list[tuple[str, str]]:
    """The names and descriptions below a heading of a help text."""
    section = re.search(rf"^{heading}:\n((?:  .*\n?)+)", text, re.MULTILINE)
    return re.findall(r"^ +(?:-\w, )?(\S.*?)  +(\S.*)$", section[1] if section else "", re.MULTILINE)


def commands(atoll: Path, listed: list[tuple[str, str]], *parent: str) -> Iterator[tuple[str, str]]:
    """The listed commands, and all below them."""
    for name, description in listed:
        if name != "help":
            yield " ".join(["atoll", *parent, name]), description
            yield from commands(atoll, entries(help_of(atoll, *parent, name), "Commands"), *parent, name)


def table(title: str, column: str, rows: list[tuple[str, str]]) -> str:
    assert rows, f"the help has no {title}"
    lines = (f"| `{name}` | {re.sub(r'(?<=[A-Z])=]', ']', description)} |\n" for name, description in rows)
    return f"\n## {title}\n\n| {column} | meaning |\n|---|---|\n{''.join(lines)}"


def page(atoll: Path) -> str:
    text = help_of(atoll)
    options = [entry for entry in entries(text, "Connection") + entries(text, "Options") if entry[0] not in ("--help", "--version")]
    groups = re.findall(r"^(\w.*):$", text.partition("\nOptions:")[0], re.MULTILINE)
    tables = [(group, "command", list(commands(atoll, entries(text, group)))) for group in groups]
    tables += [("Global options", "option", options), ("Exit codes", "code", entries(text, "Exit codes"))]
    return INTRO + "".join(table(*one) for one in tables)
