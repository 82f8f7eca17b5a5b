"""What pages name is there: commands and options of `atoll`, values of the chart, metrics."""

import json
import pathlib
import re
import subprocess
from collections.abc import Iterator

PAGES = ["*.md", "docs/**/*.md", "docker/*.md", "helm/atoll/*.md"]
# A command in a block or between backticks.
CODE = re.compile(r"(?:^|[`;&|] ?|\$ )(atoll [^`\n;]+)", re.MULTILINE)


def pages(root: pathlib.Path) -> Iterator[tuple[pathlib.Path, str]]:
    """Each with its text."""
    for pattern in PAGES:
        for path in root.glob(pattern):
            yield path.relative_to(root), path.read_text()


def commands(root: pathlib.Path, atoll: pathlib.Path) -> Iterator[str]:
    """Commands and options of `atoll` that a page names and that are not there."""
    helps: dict[tuple[str, ...], str] = {}

    def help_of(words: tuple[str, ...]) -> str:
        if words not in helps:
            helps[words] = subprocess.run([atoll, "help", *words], capture_output=True, text=True, check=False).stdout
        return helps[words]

    for path, text in pages(root):
        for line in CODE.findall(text):
            command: tuple[str, ...] = ()
            for word in line.split()[1:]:
                if not command and word.isupper() or word in ("#", "|", "&&", ";", "||", "&") or word.startswith("#"):
                    break
                option = re.match(r"--[a-z][a-z-]+", word)
                if option and not re.search(rf"{option[0]}\b(?!-)", help_of(command) + help_of(())):
                    yield f"{path}: atoll {' '.join(command)} has no {option[0]}"
                # Only the first words name a command; the rest are its values.
                if not word.startswith("-") and re.search(rf"^  {re.escape(word)}(?:,| |$)", help_of(command), re.MULTILINE):
                    command = (*command, word)
                # A short name of another one has help, too.
                elif not command and re.fullmatch(r"[a-z][a-z-]+", word) and not help_of((word,)):
                    yield f"{path}: there is no atoll {word}"
                    break


def values(root: pathlib.Path) -> Iterator[str]:
    """Values that a page sets for `helm` and that the chart does not know."""
    schema = json.loads((root / "helm/atoll/values.schema.json").read_text())
    for path, text in pages(root):
        for given in re.findall(r"\bhelm [^`\n]*?--set ([^ `\n]+)", text):
            for name in re.findall(r"(?:^|,)([\w.]+)=", given):
                place = schema
                for word in name.split("."):
                    place = place.get("properties", {}).get(word, {})
                    place = schema["definitions"][place["$ref"].rpartition("/")[2]] if "$ref" in place else place
                if not place:
                    yield f"{path}: the chart has no value {name}"


def metrics(root: pathlib.Path) -> Iterator[str]:
    """Metrics in the queries of the page on monitoring that docs/metrics.md does not list."""
    listed = (root / "docs/metrics.md").read_text()
    for name in re.findall(r"rate\((\w+)", (root / "docs/monitoring.md").read_text()):
        if name.removesuffix("_count") not in listed:
            yield f"docs/monitoring.md: no such metric: {name}"
