"""docs/settings.md: every setting of every service, with the comment of the code that reads it and the default that the program prints."""

import pathlib
import re
import subprocess
import tomllib

PAGE = "docs/settings.md"
# Subcommand, package, and the struct of its settings.
SERVICES = [
    ("router", "request-router", "RouterConfig"),
    ("storage-node", "storage-node", "StorageConfig"),
    ("membership", "membership-svc", "Config"),
    ("anti-entropy-worker", "anti-entropy-worker", "WorkerConfig"),
]
SHARED = ["service-kit/src/auth/config.rs", "service-kit/src/peer/auth/mod.rs", "service-kit/src/tls/config.rs",
          "service-kit/src/launch/listeners.rs", "service-kit/src/telemetry/mod.rs"]
SHARED_TABLES = ["peer_auth", "tls", "runtime", "telemetry"]
INTRO = """# Settings

Each service reads its settings from these sources, in increasing precedence:

1. the defaults below;
2. the file that `--config` or `ATOLL_CONFIG` names, in TOML;
3. the environment: `ATOLL_LISTEN`, and `ATOLL_LIMITS__VALUE_BYTES` for `value_bytes` of the table `limits`;
4. flags: `--set limits.value_bytes=65536`.

`atoll dev` configures its services itself, and does not pass these variables on.

`atoll SERVICE --print-config` shows the effective configuration. An unknown or invalid setting aborts startup with exit code 78 and one line that names
it. The suffix of a name is its unit: `_s` seconds, `_ms` milliseconds, `bytes`. `just generate settings` writes this page from the code.
"""
FIELD = re.compile(r"((?:    /// .*\n|    ///\n)+)(?:    #\[.*\n)*    pub (\w+): ([^\n]+),\n")


def structs(root: pathlib.Path, files: list[str]) -> dict[str, list[tuple[str, str, str]]]:
    """Name, type and comment of the fields of every struct."""
    found = {}
    for file in files:
        for name, body in re.findall(r"^pub struct (\w+) \{\n(.*?)^\}", (root / file).read_text(), re.MULTILINE | re.DOTALL):
            found[name] = [(field, kind, comment(text)) for text, field, kind in FIELD.findall(body)]
    return found


def comment(text: str) -> str:
    """One line of Markdown."""
    words = " ".join(line.strip().removeprefix("///").strip() for line in text.splitlines())
    return re.sub(r"\[(`[^`]*`)\]", r"\1", words).replace("|", "\\|")


def shown(value: object) -> str:
    """A default, as the file would have it."""
    if value is None:
        return "–"
    if isinstance(value, bool):
        return f"`{str(value).lower()}`"
    return f"`{value}`" if isinstance(value, int | float) else f"`{value!r}`".replace("'", '"')


def table(title: str, fields: list, defaults: dict, known: dict) -> str:
    """The settings of one table; tables within it come on their own."""
    rows = [f"| `{field}` | {shown(defaults.get(field))} | {text} |" for field, kind, text in fields if kind not in known]
    title = re.sub(r"\n\nThe `\[\w+\]` table\.$", "", title)
    return f"\n{title}\n\n| setting | default | |\n|---|---|---|\n" + "\n".join(rows) + "\n"


def page(root: pathlib.Path, atoll: pathlib.Path) -> str:
    """The whole page."""
    text, shared = INTRO, structs(root, SHARED)
    for command, package, name in SERVICES:
        done = subprocess.run([atoll, command, "--print-config"], capture_output=True, text=True, check=True, env={})
        defaults = tomllib.loads(done.stdout)
        known = shared | structs(root, [f"{package}/src/config.rs"])
        assert known[name], f"{name} has no settings"
        text += table(f"## {package}", known[name], defaults, known)
        for field, kind, about in known[name]:
            if kind in known and field not in SHARED_TABLES:
                text += table(f"### `[{field}]`\n\n{about}", known[kind], defaults.get(field, {}), known)
        last = known[name], defaults, known
    text += "\n## Tables that every service has\n"
    fields, defaults, known = last
    for field, kind, about in fields:
        if field in SHARED_TABLES:
            text += table(f"### `[{field}]`\n\n{about}", known[kind], defaults.get(field, {}), known)
    return text
