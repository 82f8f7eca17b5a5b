"""The Dockerfile as it is, from sources to image, without a registry: the image of the builder is made here, of Debian, the
toolchain of this machine, and the crates of the lock file."""

import pathlib
import re
import shutil
import subprocess
import time

import pytest

from tests.deploy import image
from tests.deploy.lab import Engine, run
from tests.support.tools import ROOT

pytestmark = [pytest.mark.dockerfile, pytest.mark.isolated, pytest.mark.needs("dockerd", "mmdebstrap", "objcopy")]

MIRROR = "http://deb.debian.org/debian"
SUITE = "bookworm"
# Its crate compiles the allocator for more than a minute, if there is none.
ALLOCATOR = "usr/local/lib/liballocator.a"
SETTINGS = {"PATH": "/usr/local/bin:/usr/bin:/bin", "CARGO_HOME": "/usr/local/cargo", "JEMALLOC_OVERRIDE": f"/{ALLOCATOR}"}


def builder(root: pathlib.Path, folder: pathlib.Path) -> None:
    """What the published image has that the Dockerfile uses, and the crates, as there is no network in the build."""
    run("mmdebstrap", "--quiet", "--variant=minbase", "--include=gcc,libc6-dev,make,python3,ca-certificates,libjemalloc-dev", SUITE, folder, MIRROR)
    allocator(next(folder.glob("usr/lib/*/libjemalloc.a")), folder / ALLOCATOR)
    toolchain = pathlib.Path(run("rustc", "--print", "sysroot", cwd=root).strip())
    for part in ("bin", "lib"):
        shutil.copytree(toolchain / part, folder / "usr/local" / part, symlinks=True, dirs_exist_ok=True)
    cargo = folder / "usr/local/cargo"
    cargo.mkdir()
    source = run("cargo", "vendor", "--locked", folder / "vendor", cwd=root)
    assert "vendored-sources" in source, source
    (cargo / "config.toml").write_text("\n".join(["profile.release.opt-level = 0", source.replace(str(folder), "")]))


def allocator(debian: pathlib.Path, ours: pathlib.Path) -> None:
    """Debian's allocator under the names that the crate gives to its own."""
    defined = {line.split()[-1] for line in run("nm", "--defined-only", "--extern-only", "--quiet", debian).splitlines() if " " in line}
    names = ours.with_suffix(".names")
    names.write_text("".join(f"{name} _rjem_{name}\n" for name in sorted(defined)))
    run("objcopy", f"--redefine-syms={names}", debian, ours)


def sources(root: pathlib.Path, context: pathlib.Path) -> None:
    """What a clean checkout has."""
    for name in run("git", "ls-files", "-z", cwd=root).split("\0")[:-1]:
        (context / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(root / name, context / name, follow_symlinks=False)


@pytest.fixture
def engine(lab_folder):
    builder(ROOT, lab_folder / "builder")
    sources(ROOT, lab_folder / "context")
    return Engine(lab_folder)


def test_image_from_source(engine, out=None):
    """The directory `out` gets the binaries of the image."""
    engine.start()
    name = re.search(r"^ARG RUST_IMAGE=(\S+)$", (ROOT / "docker/Dockerfile").read_text(), re.MULTILINE)[1]
    changes = [arg for setting, value in SETTINGS.items() for arg in ("-c", f"ENV {setting}={value}")]
    with subprocess.Popen(["tar", "-C", engine.folder / "builder", "-c", "."], stdout=subprocess.PIPE) as tar:
        engine.docker("import", *changes, "-", name, stdin=tar.stdout)
    assert tar.returncode == 0, "the builder was not packed"
    shutil.rmtree(engine.folder / "builder")
    begun = time.monotonic()
    image.build(engine, engine.folder / "context", "atoll:source")
    print(f"ok   build      {time.monotonic() - begun:5.1f} s  in {name}, made here", flush=True)
    print(f"ok   image      {image.check(ROOT, engine, 'atoll:source', b'<jemalloc>')}", flush=True)
    if out:
        image.unpack(engine, "atoll:source", pathlib.Path(out))
