"""Profile-guided optimization: the training workload, and the release scripts on a miniature workspace with the same crate names."""

import os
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
    run("cargo generate-lockfile --offline && .ci/release profile && docker/compile atoll")
    run(f"RUSTFLAGS='-C target-feature=+crt-static' docker/compile atoll {' '.join(SERVICES)}")
    # Rust's default linker on Arm.
    run("RUSTFLAGS='-C link-arg=-fuse-ld=bfd' docker/compile atoll")
    write(tmp_path / "Cargo.toml", WORKSPACE % "1.1.0")
    run("cargo generate-lockfile --offline && .ci/release packages", "the profile does not apply")
