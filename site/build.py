#!/usr/bin/env python3
"""Builds the documentation site in target/site, and checks its links and anchors. External URLs are not fetched.

mdBook reads a single directory, but the manual also links to READMEs and source files outside docs/. So the pages of
docs/SUMMARY.md are staged in the layout of the repository, together with the files that they link to.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
DOCS = ROOT / "docs"
OUT = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "site"
# The path of a relative link, without its anchor.
LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)#\s]+(?=[)#])")
IMAGES = {".png", ".svg"}


def summary() -> str:
    """The table of contents with every runbook added, and with paths relative to the repository."""
    index = "(runbooks/README.md)\n"
    runbooks = "".join(f"  - [{path.stem}](runbooks/{path.name})\n" for path in sorted(DOCS.glob("runbooks/Atoll*.md")))
    text = (DOCS / "SUMMARY.md").read_text().replace(index, index + runbooks)
    return LINK.sub(lambda link: os.path.normpath(f"docs/{link[0]}"), text)


def write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def stage(page: Path, pages: set[Path], source: Path) -> None:
    """Copies a page and its linked files. Source files get the suffix .txt, so that browsers display them."""

    def copy(link: re.Match[str]) -> str:
        target = (page.parent / link[0]).resolve()
        # The link checker reports missing files and directories.
        if target in pages or not target.is_file():
            return link[0]
        suffix = "" if target.suffix in IMAGES else ".txt"
        write(source / f"{target.relative_to(ROOT)}{suffix}", target.read_bytes())
        return link[0] + suffix

    write(source / page.relative_to(ROOT), LINK.sub(copy, page.read_text()).encode())


def run(*command: str | Path) -> None:
    if code := subprocess.run([ROOT / ".ci/tool", *command], check=False).returncode:
        sys.exit(code)


def main() -> None:
    contents = summary()
    pages = {ROOT / path for path in LINK.findall(contents)}
    if unlisted := set(DOCS.rglob("*.md")) - pages - {DOCS / "SUMMARY.md"}:
        sys.exit(f"add to docs/SUMMARY.md: {', '.join(sorted(str(path.relative_to(DOCS)) for path in unlisted))}")
    with tempfile.TemporaryDirectory(prefix="atoll-site-") as book:
        shutil.copytree(ROOT / "site", book, dirs_exist_ok=True)
        source = Path(book, "src")
        write(source / "SUMMARY.md", contents.encode())
        for page in pages:
            stage(page, pages, source)
        run("mdbook", "build", book, "--dest-dir", OUT)
    run("lychee", "--offline", "--no-progress", "--include-fragments", "--index-files", "index.html", *sorted(OUT.rglob("*.html")))
    print(OUT / "index.html")


if __name__ == "__main__":
    main()
