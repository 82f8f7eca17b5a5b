"""Expected failures. A check names the known issue that explains a violation, if there is one. The violation is expected only while
docs/known-issues.md has a section of that name, or docs/reliability.md a limit,
so the scenarios fail on it once a fix has deleted the section."""

import re
from collections.abc import Collection

from tests.support.tools import ROOT

PAGE = ROOT / "docs/known-issues.md"
LIMITS = ROOT / "docs/reliability.md"


def listed() -> Collection[str]:
    """The names of the known issues and limits."""
    sections = PAGE.read_text(encoding="utf-8")
    return re.findall(r"^## ([a-z-]+)$", sections, re.MULTILINE) + re.findall(r'<a id="(\S+)">', LIMITS.read_text(encoding="utf-8"))
