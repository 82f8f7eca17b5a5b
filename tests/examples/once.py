"""The Python program of docs/once.md."""

import re
import types

from tests.deploy.blocks import blocks, steps
from tests.examples import guide
from tests.support.tools import ROOT

PAGE = "docs/once.md"
TEXT = (ROOT / PAGE).read_text()


def setup() -> list[list[str]]:
    """The arguments of the page's `atoll` commands."""
    commands = [command for block in blocks(ROOT, PAGE) if block.language == "console" for command, _ in steps(block.text)]
    return [re.sub(" >.*", "", command).split()[1:] for command in commands]


def load(endpoints: list[str], timeout_s: int = 60) -> types.ModuleType:
    """The page's functions, with a client of their own."""
    module = types.ModuleType("once")
    program = guide.definitions(TEXT, repr(endpoints)).replace("timeout=60", f"timeout={timeout_s}")
    exec(program, vars(module))  # noqa: S102
    return module
