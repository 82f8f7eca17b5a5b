"""Profile-guided optimization: the training workload, and the release scripts on a miniature workspace with the same crate names."""

import os
import re
import shutil
import subprocess

import pytest

from tests.support.tools import ROOT
from tools.train import train

SERVICES = ["membership-svc", "storage-node", "request-router", "anti-entropy-worker"]
LIBRARIES = ["dynamo-core", "service-kit", *SERVICES]
WORKSPACE = """
workspace = { members = ["crates/*"], resolver = "3", package.version = "%s" }
profile.dist = { inherits = "release", lto = "fat", codegen-units = 1 }
"""


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def add_crate(root, name, factor):
    folder, uses = root / "crates" / name, LIBRARIES if name == "atoll-cli" else LIBRARIES[:2] if name in SERVICES else []
    dependencies = "".join(f'{other}.path = "../{other}"\n' for other in uses)
    write(folder / "Cargo.toml", f'[package]\nname = "{name}"\nversion.workspace = true\nedition = "2024"\n[dependencies]\n{dependencies}')
    write(folder / "src/lib.rs", f"#[inline(never)] pub fn work(n: u64) {{ std::hint::black_box(n * {factor}); }}")
    if uses:
        calls = "".join(f"{crate.replace('-', '_')}::work(n);" for crate in [name, *uses])
        write(folder / f"src/bin/{name.removesuffix('-cli')}.rs", f"fn main() {{ for n in 0..100_000 {{ {calls} }} }}")


@pytest.mark.performance
def test_training_workload(binary):
    train(str(binary), seconds=2)


@pytest.mark.package
def test_a_release_needs_a_profile_that_applies(tmp_path):
    def run(command, error=None):
        env = os.environ | {"CARGO_TARGET_DIR": str(tmp_path / "target")}
        done = subprocess.run(command, shell=True, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
        assert (done.returncode and error in done.stderr) if error else not done.returncode, f"{command}: {done.stderr}"

    for folder in (".ci", "docker", "packaging"):
        shutil.copytree(ROOT / folder, tmp_path / folder, ignore=shutil.ignore_patterns("secrets", "*.profdata"))
    for factor, name in enumerate([*LIBRARIES, "atoll-cli"], 3):
        add_crate(tmp_path, name, factor)
    write(tmp_path / "tools/__init__.py", "")
    write(tmp_path / "tools/train.py", "import os, sys; os.execv(sys.argv[1], sys.argv[1:])")
    write(tmp_path / "Cargo.toml", WORKSPACE % "1.0.0")
    run(".ci/release packages", "there is no profile")
    run(".ci/release image registry.example", "there is no profile")
    run("cargo generate-lockfile --offline && docker/make-profile --any-compiler && docker/compile atoll")
    run(f"RUSTFLAGS='-C target-feature=+crt-static' docker/compile atoll {' '.join(SERVICES)}")
    # Rust's default linker on Arm.
    run("RUSTFLAGS='-C link-arg=-fuse-ld=bfd' docker/compile atoll")
    write(tmp_path / "Cargo.toml", WORKSPACE % "1.1.0")
    run("cargo generate-lockfile --offline && .ci/release packages", "the profile does not apply")


LINUX = "x86_64-unknown-linux-gnu"
IMAGE_RUST = re.search(r"RUST_IMAGE=rust:(\d+\.\d+)", (ROOT / "docker/Dockerfile").read_text())[1] + ".0"
RUSTC = """case "$*" in
--version) echo "rustc $VERSION" ;;
*host-tuple) echo "$HOST" ;;
*target-libdir) echo "$PWD/bin" ;;
esac"""
CARGO = """echo "cargo $* ${RUSTFLAGS:-without flags}" >>builds
folder="${CARGO_TARGET_DIR:-target}/$HOST/$3"
mkdir -p "$folder" && touch "$folder/atoll"
"""


@pytest.mark.ci
def test_another_compiler_is_refused_before_any_build(tmp_path):
    """The tools are stubs, so that several compilers can be tried."""

    def run(command, version=IMAGE_RUST, host=LINUX, error=None):
        write(tmp_path / "builds", "")
        env = {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}", "VERSION": version, "HOST": host}
        done = subprocess.run(command, shell=True, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
        builds = (tmp_path / "builds").read_text()
        assert (done.returncode and error in done.stderr and not builds) if error else not done.returncode, f"{command}: {done.stderr}"
        return builds

    shutil.copytree(ROOT / "docker", tmp_path / "docker", ignore=shutil.ignore_patterns("secrets", "*.profdata*"))
    symbols = " ".join(LIBRARIES).replace("-", "_")
    stubs = {"rustc": RUSTC, "cargo": CARGO, "python3": "", "objdump": f"echo {symbols}", "llvm-profdata": '[ "$1" != merge ] || touch "$3"'}
    for name, script in stubs.items():
        write(tmp_path / "bin" / name, f"#!/bin/sh\n{script}\n")
        (tmp_path / "bin" / name).chmod(0o755)

    run("docker/make-profile", version="1.999.0", error="set RUSTUP_TOOLCHAIN")
    run("docker/make-profile", host="aarch64-apple-darwin", error="from Linux")
    run("docker/make-profile")
    assert re.search("--profile dist .*profile-use", run("docker/compile atoll"))
    run("docker/compile atoll", host="aarch64-unknown-linux-gnu", error=f"for {LINUX}, but")
    run("docker/make-profile --any-compiler", version="1.999.0")
    run("docker/compile atoll", error="is from rustc 1.999.0")
    run("rm docker/atoll.profdata.compiler && docker/compile atoll", error="an unknown compiler")
    run("BUILD_PROFILE=dev docker/compile atoll", error="dist or release")
    default = re.search(r"^ARG (BUILD_PROFILE=.*)", (ROOT / "docker/Dockerfile").read_text(), re.MULTILINE)[1]
    assert re.search("--profile release .*without flags", run(f"{default} docker/compile atoll"))
