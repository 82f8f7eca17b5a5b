"""The page of bucket properties agrees with `atoll --help`, and links between pages lead somewhere."""

import pathlib
import re
import subprocess
from collections.abc import Iterator

from tests.deploy.blocks import PAGES

# Options of `atoll bucket set` that are no property.
NO_PROPERTIES = {"json", "force", "wait", "timeout-s", "help", "version"}


def help_of(atoll: pathlib.Path, *command: str) -> str:
    return subprocess.run([atoll, *command, "--help"], capture_output=True, text=True, check=True).stdout


def options(text: str) -> set[str]:
    """The long options that a help defines."""
    return set(re.findall(r"^ {2,6}(?:-\w, )?--([a-z-]+)", text, re.MULTILINE))


def differences(page: str, listed: set[str], real: set[str]) -> Iterator[str]:
    yield from (f"{page}: lacks {name}" for name in sorted(real - listed))
    yield from (f"{page}: `atoll --help` does not know {name}" for name in sorted(listed - real))


def properties(root: pathlib.Path, atoll: pathlib.Path) -> Iterator[str]:
    """Properties of buckets that only the page or only the program has."""
    page = "docs/buckets.md"
    real = {name.replace("-", "_") for name in options(help_of(atoll, "bucket", "set").partition("\nConnection:")[0]) - NO_PROPERTIES}
    table = (root / page).read_text().partition("\n## ")[0]
    return differences(page, set(re.findall(r"^\| `(\w+)` \|", table, re.MULTILINE)), real)


def anchors(text: str) -> set[str]:
    """The places of a page that a link can name."""
    headings = re.findall(r"^#+ (.+)$", text, re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings} | set(re.findall(r'<a id="(.+?)"', text))


def links(root: pathlib.Path) -> Iterator[str]:
    """Links and pictures whose file or heading is not there."""
    for path in sorted({path for pattern in ["*.md", *PAGES] for path in root.glob(pattern)}):
        for file, anchor in re.findall(r"\]\((?!\w+:)([^)#\s]*)#?([^)\s]*)\)", path.read_text()):
            target = path.parent / file if file else path
            if not target.exists() or (anchor and anchor not in anchors(target.read_text())):
                yield f"{path.relative_to(root)}: the link to {file}#{anchor} leads nowhere"
