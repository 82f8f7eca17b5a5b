"""What users of cargo do with the repository: a program with the client, by the lines of client-lib/README.md; `cargo install`
of the command line; and the crates of the client, packaged. From a clone, with what is committed."""

import json
import os
import pathlib
import re
import subprocess
import tomllib

import pytest

from tests.deploy.lab import run, walk
from tests.support.harness import until
from tests.support.tools import ROOT

pytestmark = pytest.mark.crates

CLONE = "../atoll"


class Lab:
    """A clone, and what is made of it."""

    def __init__(self, root: pathlib.Path, folder: pathlib.Path):
        self.clone, self.program, self.installed = folder / "clone", folder / "program", folder / "installed"
        # Crates of the registry are compiled once for all that is made here, and for the next time.
        self.target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", root / "target"), "crates")

    def cargo(self, *args: object, cwd: pathlib.Path | None = None) -> str:
        """What a command has printed."""
        return run("cargo", *args, cwd=cwd or self.clone, env={**os.environ, "CARGO_TARGET_DIR": str(self.target)})


@pytest.fixture
def lab(tmp_path):
    lab = Lab(ROOT, tmp_path)
    run("git", "clone", "--quiet", ROOT, lab.clone)
    return lab


def install(lab: Lab) -> str:
    """The command of docs/install.md for a Git URL, without optimization."""
    page = (lab.clone / "docs/install.md").read_text()
    command = re.search(r"^cargo (install .*--git .*)$", page, re.MULTILINE)
    # `cargo install` takes what an earlier commit of the same version has left for its own.
    members = json.loads(lab.cargo("metadata", "--no-deps", "--format-version", "1"))["packages"]
    lab.cargo("clean", *(arg for member in members for arg in ("-p", member["name"])))
    lab.cargo(*command[1].replace("URL", lab.clone.as_uri()).split(), "--debug", "--root", lab.installed)
    return run(lab.installed / "bin/atoll", "version").strip()


def depend(lab: Lab) -> str:
    """What the page of the client says, unchanged but for the address: a program, and functions for others."""
    page = (lab.clone / "client-lib/README.md").read_text()
    toml, program, *functions = re.findall(r"^```(?:toml|rust)\n(.*?)^```", page, re.MULTILINE | re.DOTALL)
    source = lab.program / "src"
    source.mkdir(parents=True)
    dependencies = toml.replace(CLONE, str(lab.clone))
    # The block on traces is for a program that already uses these.
    versions = tomllib.loads((lab.clone / "Cargo.toml").read_text())["workspace"]["dependencies"]
    dependencies += "".join(f'{name} = "{versions[name]["version"]}"\n' for name in ("opentelemetry", "opentelemetry_sdk", "tracing-opentelemetry"))
    (lab.program / "Cargo.toml").write_text(f'[package]\nname = "first-program"\nedition = "2024"\n\n{dependencies}')
    (source / "main.rs").write_text(program)
    modules = [f"part{number}" for number in range(len(functions))]
    (source / "lib.rs").write_text("".join(f"mod {module};\n" for module in modules))
    for module, text in zip(modules, functions, strict=True):
        (source / f"{module}.rs").write_text(text)
    lab.cargo("build", cwd=lab.program)
    return f"a program and {len(functions)} other parts compile"


def test_package(lab: Lab) -> None:
    """The client and the core that it needs, as a registry would get them. Each is compiled from its own package."""
    lab.cargo("package", "--locked", "-p", "dynamo-core", "-p", "atoll-client")
    made = sorted(path.name for path in (lab.target / "package").glob("*.crate"))
    print(", ".join(made))


@pytest.fixture
def built(lab):
    walk([install, depend], lab)


@pytest.mark.isolated
def test_first_program(lab: Lab, built) -> None:
    """The program talks to a cluster of the installed command line, on the ports that its page says."""
    atoll = lab.installed / "bin/atoll"
    with open(lab.program / "dev.log", "wb") as log:
        subprocess.Popen([atoll, "dev", "--data", lab.program / "data"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    until("the cluster is healthy", 60, lambda: "healthy" in run(atoll, "health", "--strict"))
    said = run(lab.target / "debug/first-program")
    assert said == "ordered: true\n", said
    print(said.strip())
