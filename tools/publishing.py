"""`.ci/release prepare` and `.ci/release verify`: they set the project's public names, and check them before a release.

The current names are read from the manifests, so `prepare` also serves a fork or a repository that has moved. It computes all edits
before it writes the first. The `type` URLs of errors never change, because released programs compare them.
"""

import argparse
import datetime
import html
import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

# The text of each tracked file, by its path.
Files = dict[str, str]

CHART = "helm/atoll/Chart.yaml"
VALUES = "helm/atoll/values.yaml"
CONTROL = "packaging/debian/control"
NPM = "clients/javascript/package.json"
NPM_LOCK = "clients/javascript/package-lock.json"
PYPROJECT = "clients/python/pyproject.toml"
POM = "clients/java/pom.xml"
# Their versions are tags, which `.ci/release upload go` pushes.
GO_MODULES = ("clients/go", "clients/go/atollotel")
# These describe the placeholders or earlier releases.
VERBATIM = ("tools/publishing.py", "tests/deploy/test_publishing.py", "docs/release.md", "CHANGELOG.md")
WITH_ADDRESS = (CHART, CONTROL, NPM, PYPROJECT, POM, "docker/Dockerfile")
WITH_RUNBOOK_LINKS = ("helm/atoll/rules/", "helm/atoll/dashboards/", "helm/atoll/templates/", "tests/deploy/rules_")
# These may name the files of any release.
WITH_OTHER_VERSIONS = (*VERBATIM, "tests/", "helm/atoll/UPGRADING.md", "bench/README.md", "docs/performance.md")
# An image, a package or a Maven artifact of this project, with its version.
VERSIONED_NAME = re.compile(r"(?:\batoll(?:-client)?[:_-]|<artifactId>atoll-[\w-]+</artifactId>\s*<version>)(\d+\.\d+\.\d+)")

PLACEHOLDER = re.compile(r"atoll\.example/source|(https://|packages@)atoll\.example(?!/errors|\.\w)|\bexample\.atoll\b")
# What the manual writes where the user's own names belong.
TEMPLATE_WORD = re.compile(r"\b(OWNER|REPOSITORY|NAME|EMAIL)\b")
# A Go module's path allows no port and no upper case in the host.
ADDRESS = r"https://[a-z0-9-]+(\.[a-z0-9-]+)+(/\w[\w.-]*){2,}"
# The address of a page in a repository. Only GitHub never nests repositories in groups.
PAGE_ADDRESS = r"https://github\.com(/[^/]+){3}|.*/(tree|blob)/"
MAINTAINER = r"([^<>\n]+) <([^<>@\s]+@[^<>@\s]+)>"
JAVA_GROUP = r"[a-z]+(\.[a-z0-9][a-z0-9_-]*)+"
JAVA_KEYWORDS = (
    "abstract|assert|boolean|break|byte|case|catch|char|class|const|continue|default|do|double|else|enum|extends|false|final|finally|float|for|goto|if|"
    "implements|import|instanceof|int|interface|long|native|new|null|package|private|protected|public|return|short|static|strictfp|super|switch|"
    "synchronized|this|throw|throws|transient|true|try|void|volatile|while"
)
# Maven Central gives each account on these hosts a namespace.
MAVEN_NAMESPACES = {"github.com": "io.github", "gitlab.com": "io.gitlab"}


def git(*args: str) -> str:
    return subprocess.run(["git", *args], check=True, stdout=subprocess.PIPE, text=True).stdout


def read_files() -> Files:
    names = git("grep", "-I", "--files-with-matches", "--null", "").split("\0")[:-1]
    return {name: Path(name).read_bytes().decode(errors="surrogateescape") for name in names}


def find(files: Files, name: str, pattern: str) -> re.Match[str]:
    return re.search(pattern, files[name], re.MULTILINE) or sys.exit(f"{name} has nothing that matches {pattern}")


def set_field(files: Files, name: str, pattern: str, value: str) -> None:
    """Replaces the first group of the first match."""
    start, end = find(files, name, pattern).span(1)
    files[name] = files[name][:start] + value + files[name][end:]


def replace_everywhere(files: Files, replacements: dict[str, str]) -> None:
    """Replaces whole names in one pass, so a new name may contain an old one."""
    pattern = re.compile(rf"(?<![\w.-])({'|'.join(map(re.escape, replacements))})(?![\w-])")
    for name, text in files.items():
        if name not in VERBATIM and any(old in text for old in replacements):
            files[name] = pattern.sub(lambda match: replacements[match[0]], text)


def workspace(files: Files, field: str) -> str:
    return str(tomllib.loads(files["Cargo.toml"])["workspace"]["package"][field])


def align(table: str) -> str:
    """Pads a Markdown table as the generator of the chart's README does."""
    head, _, *body = ([cell.strip() for cell in line[1:-1].split(" | ")] for line in table.splitlines())
    widths = [max(map(len, column)) for column in zip(head, *body, strict=True)]
    rows = [head, ["-" * width for width in widths], *body]
    return "".join(f"| {' | '.join(map(str.ljust, row, widths))} |\n" for row in rows)


def set_address(files: Files, address: str) -> None:
    replace_everywhere(files, {workspace(files, "repository").removeprefix("https://"): address.removeprefix("https://")})
    old = find(files, VALUES, r"runbookBaseUrl: (.*)")[1]
    new = f"{address}/blob/main/docs/runbooks"
    set_field(files, VALUES, r"runbookBaseUrl: (.*)", new)
    for name, text in files.items():
        if name.startswith(WITH_RUNBOOK_LINKS):
            files[name] = text.replace(old, new)
    readme = "helm/atoll/README.md"
    table = r"((?:^\|.*\n)+\| `metrics.prometheusRule.runbookBaseUrl`.*\n(?:\|.*\n)*)"
    set_field(files, readme, table, align(find(files, readme, table)[1].replace(f"`{old}`", f"`{new}`")))


def set_maintainer(files: Files, name: str, email: str) -> None:
    set_field(files, CONTROL, r"^Maintainer: (.*)", f"{name} <{email}>")
    set_field(files, POM, r"<developer>\s*<name>(.*)</name>", html.escape(name))
    set_field(files, POM, r"<email>(.*)</email>", html.escape(email))


def current_java_group(files: Files) -> str:
    return find(files, POM, r"<groupId>(.*)</groupId>")[1]


def maven_artifacts(files: Files) -> list[str]:
    poms = "".join(text for name, text in files.items() if name.endswith("/pom.xml"))
    return sorted(set(re.findall(r"<artifactId>(atoll-[\w-]+)<", poms)))


def default_java_group(files: Files, address: str) -> str:
    """A group that was set before stays, because users' programs import it."""
    if not PLACEHOLDER.search(current := current_java_group(files)):
        return current
    host, account, *_ = address.removeprefix("https://").lower().split("/")
    if host not in MAVEN_NAMESPACES:
        sys.exit(f"for a repository on {host}, pass --java-group with a namespace that you own on Maven Central")
    return f"{MAVEN_NAMESPACES[host]}.{account}.atoll"


def java_package(group: str) -> str:
    """Checkstyle allows only letters and digits in the parts of a package, and each must begin with a letter. None may be a keyword."""
    return re.sub(rf"(?<!\w)(?=\d|({JAVA_KEYWORDS})\b)", "x", re.sub("[-_]", "", group))


def set_java_group(files: Files, new: str) -> dict[str, str]:
    """Renames the Maven group and the Java packages. Returns the new path of each file that has to move."""

    def folder(group: str) -> str:
        return java_package(group).replace(".", "/")

    def spellings(group: str) -> list[str]:
        artifacts = [f"{group}:{artifact}" for artifact in maven_artifacts(files)]
        return [f"{group}</groupId", *artifacts, java_package(group), folder(group)]

    old = current_java_group(files)
    replace_everywhere(files, dict(zip(spellings(old), spellings(new), strict=True)))
    paths = {name: name.replace(f"/{folder(old)}/", f"/{folder(new)}/") for name in files}
    return {name: path for name, path in paths.items() if path != name}


def has_release_notes(files: Files) -> bool:
    return bool(re.search(rf"^## {re.escape(workspace(files, 'version'))}( .*)?\n+(?!## )\S", files["CHANGELOG.md"], re.MULTILINE))


def prepare(address: str, maintainer: str, java_group: str | None) -> None:
    address = address.rstrip("/").removesuffix(".git")
    if not re.fullmatch(ADDRESS, address, re.ASCII) or re.match(PAGE_ADDRESS, address):
        sys.exit("the address must have the form https://HOST/OWNER/REPOSITORY, without a port or credentials")
    person = re.fullmatch(MAINTAINER, maintainer) or sys.exit("--maintainer must have the form 'NAME <EMAIL>'")
    before = read_files()
    java_group = java_group or default_java_group(before, address)
    if not re.fullmatch(JAVA_GROUP, java_group):
        sys.exit("--java-group must be a reversed domain name in lower case")
    if placeholder := PLACEHOLDER.search(f"{address} {maintainer} {java_group}") or TEMPLATE_WORD.search(f"{address} {maintainer}"):
        sys.exit(f"{placeholder[0]} is a placeholder")
    if git("status", "--porcelain", "--untracked-files=no"):
        sys.exit("commit or stash your changes first, so that you can review and undo those of this command")

    files = dict(before)
    set_address(files, address)
    set_maintainer(files, person[1], person[2])
    moves = set_java_group(files, java_group)
    files[NPM] = files[NPM].replace('  "private": true,\n', "")
    if not has_release_notes(files):
        today = datetime.datetime.now(datetime.UTC).date()
        set_field(files, "CHANGELOG.md", r"^## Unreleased()$", f"\n\n## {workspace(files, 'version')} - {today}")

    for name, text in files.items():
        if text != before[name]:
            Path(name).write_bytes(text.encode(errors="surrogateescape"))
    for name, path in moves.items():
        os.renames(name, path)
    if moves:
        git("add", "--", *moves, *moves.values())
    print(f"The repository is {address}, and the Maven group is {java_group}.")


def version_problems(files: Files, tag: str) -> list[str]:
    versions = [
        ("Cargo.toml", workspace(files, "version")),
        (CHART, find(files, CHART, r"^version: (.*)")[1]),
        (CHART, find(files, CHART, r"^appVersion: (.*)")[1]),
        ("docker/Dockerfile", find(files, "docker/Dockerfile", r"^ARG VERSION=(.*)")[1]),
        (NPM, json.loads(files[NPM])["version"]),
        (PYPROJECT, tomllib.loads(files[PYPROJECT])["project"]["version"]),
        (POM, find(files, POM, r"<version>(.*)</version>")[1]),
        (NPM_LOCK, json.loads(files[NPM_LOCK])["version"]),
    ]
    for name in ("Cargo.lock", "tests/fuzz/Cargo.lock"):
        versions.append((name, find(files, name, r'^name = "dynamo-core"\nversion = "(.*)"')[1]))
    for crate in ("atoll-client", "dynamo-core"):
        versions.append(("Cargo.toml", find(files, "Cargo.toml", rf'^{crate} = .*version = "(.*?)"')[1]))
    for name, text in files.items():
        if not name.startswith(WITH_OTHER_VERSIONS):
            versions += [(name, version) for version in VERSIONED_NAME.findall(text)]
    wrong = sorted({(name, version) for name, version in versions if tag != f"v{version}"})
    problems = [f"tag {tag} does not match version {version} in {name}, whose tag is v{version}" for name, version in wrong]
    if not has_release_notes(files):
        problems.append(f"CHANGELOG.md has no section for {workspace(files, 'version')}")
    return problems


def name_problems(files: Files) -> list[str]:
    address = workspace(files, "repository")
    suspects = [name for name, text in files.items() if name not in VERBATIM and "example" in text]
    problems = [f"{name} has the placeholder {found[0]}" for name in suspects if (found := PLACEHOLDER.search(files[name]))]
    if json.loads(files[NPM]).get("private"):
        problems.append(f"{NPM} is private")
    problems += [f"{name} does not name the repository {address}" for name in WITH_ADDRESS if address not in files[name]]
    for folder in GO_MODULES:
        if find(files, f"{folder}/go.mod", r"^module (.*)")[1] != f"{address.removeprefix('https://')}/{folder}":
            problems.append(f"the module path in {folder}/go.mod does not match {address}")
    # The release workflow sets this to the repository in which it runs.
    if (actual := os.environ.get("SOURCE_URL", address)).lower() != address.lower():
        problems.append(f"the manifests name {address}, but this repository is {actual}")
    return [*problems, "run: .ci/release prepare URL --maintainer 'NAME <EMAIL>'"] if problems else []


def main() -> None:
    parser = argparse.ArgumentParser(prog=".ci/release")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("verify").add_argument("tag")
    options = commands.add_parser("prepare")
    options.add_argument("url", help="the repository's address, as https://HOST/OWNER/REPOSITORY")
    options.add_argument("--maintainer", required=True, metavar="'NAME <EMAIL>'", help="the contact in the Debian and Maven packages")
    options.add_argument("--java-group", help="the Maven group and Java package; by default, it stays as it was set before, or becomes io.github.OWNER.atoll on GitHub")
    given = parser.parse_args()
    if given.command == "prepare":
        prepare(given.url, given.maintainer, given.java_group)
        return
    files = read_files()
    if problems := version_problems(files, given.tag) + name_problems(files):
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
