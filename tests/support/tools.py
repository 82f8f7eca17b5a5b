"""Installs and builds what tests need, on first use. `python3 -m tests.support.tools PROGRAM...` installs missing programs."""

import contextlib
import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"), "atoll-tests")
# Programs whose Debian package has another name.
PACKAGES = {
    "c++": "g++", "dockerd": "docker.io", "dpkg-shlibdeps": "dpkg-dev", "ip": "iproute2", "javac": "default-jdk-headless", "mvn": "maven",
    "nft": "nftables", "nginx": "nginx-light", "objcopy": "binutils", "perf": "linux-perf", "promtool": "prometheus", "strip": "binutils",
    "systemctl": "systemd", "unshare": "util-linux", "xz": "xz-utils",
}  # fmt: skip


@contextlib.contextmanager
def locked(name: str) -> Iterator[None]:
    """Makes parallel test runs wait for each other's installations."""
    path = CACHE / f"{name}.lock"
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def require(*names: str) -> None:
    """Installs those of the programs or Debian packages that are missing."""
    with locked("debian"):
        packages = {PACKAGES.get(name, name) for name in names if not shutil.which(name)}
        if missing := [name for name in packages if subprocess.getoutput(f"dpkg-query -Wf '${{db:Status-Status}}' {name}") != "installed"]:
            for words in (["update"], ["install", "-y", "--no-install-recommends", *missing]):
                subprocess.run(["apt-get", "-qq", *words], env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"}, stdout=subprocess.DEVNULL, check=True)


def cached(name: str, script: str, source: str | Path | None = None) -> Path:
    """A cache directory in which `script` has run on a copy of `source`, a file or directory relative to tests/. It is rebuilt when either changes."""
    folder, files = CACHE / name, {}
    if source:
        path = ROOT / "tests" / source
        files = {file.relative_to(path): file for file in sorted(path.rglob("*")) if file.is_file()} or {Path(path.name): path}
    stamp, digest = folder / ".stamp", hashlib.sha256(script.encode() + b"".join(file.read_bytes() for file in files.values())).hexdigest()
    with locked(name):
        if not stamp.exists() or stamp.read_text() != digest:
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            for relative, file in files.items():
                (folder / relative).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(file, folder / relative)
            environment = os.environ | {"REPOSITORY": str(ROOT), "BUILD_DIR": str(TARGET), "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
            subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=folder, env=environment, stdout=sys.stderr, check=True)
            stamp.write_text(digest)
    return folder


def node_modules(name: str, source: str) -> Path:
    require("npm")
    return cached(name, "npm install --silent --no-audit --no-fund --ignore-scripts", source) / "node_modules"


def conda(package: str) -> Path:
    """The directory with the programs of a conda-forge package."""
    script = f'micromamba create --quiet --yes --prefix "$PWD/env" --override-channels --channel conda-forge {package}'
    return cached(package.replace("=", "-"), script) / "env/bin"


def valkey_programs() -> Path:
    return conda("valkey-server=9.1")


def build(*packages: str, release: bool = False) -> Path:
    """Builds packages of this checkout, and returns the directory of their binaries."""
    options = ["--release"] * release + [f"--package={name}" for name in packages]
    subprocess.run(["cargo", "build", "--locked", "--quiet", "--bins", *options], cwd=ROOT, check=True)
    return TARGET / ("release" if release else "debug")


def build_release(commit: str) -> Path:
    """Builds the `atoll` of an earlier commit, without optimization. The clone must have the full history."""
    # The build directory is shared, to reuse compiled dependencies. The target directory is not, so target/debug/atoll stays.
    # Without debug assertions, the old crates get other hashes than ours, even at the same version.
    script = f"""
        mkdir source
        git -C "$REPOSITORY" archive {commit} | tar -xm -C source
        (cd source && CARGO_BUILD_BUILD_DIR="$BUILD_DIR" cargo build --locked --quiet --target-dir target -p atoll-cli \
            --config profile.dev.debug-assertions=false --config profile.dev.package.dynamo-core.opt-level=0)
        cp source/target/debug/atoll .
        rm -r source
    """
    with locked("releases"):
        return cached(f"releases/{commit}", script) / "atoll"


def build_fuzzers(*target: str) -> Path:
    """Builds one fuzzer or all, and returns their directory. No sanitizer: Atoll has no unsafe code. Debug assertions and overflow checks are on."""
    host = subprocess.check_output(["rustc", "--print", "host-tuple"], text=True).strip()
    options = ["--target-dir", str(TARGET / "fuzz"), "--target", host, "--sanitizer", "none", "--codegen-units", "16"]
    subprocess.run(["cargo", "fuzz", "build", "--fuzz-dir", ROOT / "tests/fuzz", *options, *target], check=True)
    return TARGET / "fuzz" / host / "release"


def faketime_library() -> str:
    """The path of libfaketime, for LD_PRELOAD."""
    libraries = list(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    assert libraries, "libfaketime is missing"
    return str(libraries[0])


if __name__ == "__main__":
    require(*sys.argv[1:])
