#!/usr/bin/env python3
"""What a release says of what is in it: the bill of materials of its binaries, and the licences of others.

    docker/supply_chain.py [DIR]

writes atoll.cdx.json (CycloneDX 1.5) and THIRD-PARTY.txt, by default to where the Dockerfile takes them from. Which
licences are allowed is the matter of deny.toml and `cargo deny`; here each crate has to bring its text.
"""
import json
import pathlib
import re
import shutil
import subprocess
import sys
import tomllib
import urllib.parse

ROOT = pathlib.Path(__file__).resolve().parent.parent
OUT = ROOT / "docker/rootfs/usr/share/doc/atoll"

# What the image is built for.
TARGETS = ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu"]

# The package with every binary's code.
PACKAGE = "atoll-cli"

# How the files of licences begin, anywhere in a crate: some bring the sources of others.
NAMES = ("LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE", "UNLICENSE")

# In every binary, and in no manifest.
STANDARD_LIBRARY = ("Rust standard library", "https://github.com/rust-lang/rust", "MIT OR Apache-2.0")


def cargo(*args: str) -> str:
    return subprocess.run(["cargo", *args], cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def dependencies() -> list[dict]:
    """The crates in the binaries, on any target, as packages of `cargo metadata`. `uses` has the URLs of their own dependencies."""
    platforms = [arg for target in TARGETS for arg in ("--filter-platform", target)]
    packages = json.loads(cargo("metadata", "--locked", "--format-version", "1", *platforms))["packages"]
    by_name = {(p["name"], p["version"]): p for p in packages}
    targets = [arg for target in TARGETS for arg in ("--target", target)]
    # The metadata also has the crates that only tests or other packages of the workspace need.
    tree = cargo("tree", "--locked", "-e", "normal", "--prefix", "depth", "-f", " {p}", "-p", PACKAGE, *targets)
    found, path = {}, []
    for depth, name, version in re.findall(r"^(\d+) (\S+) v(\S+)", tree, re.MULTILINE):
        package = found.setdefault((name, version), {**by_name[name, version], "uses": set()})
        del path[int(depth):]
        if path:
            path[-1]["uses"].add(url(package))
        path.append(package)
    return [found[key] for key in sorted(found)]


def url(package: dict) -> str:
    """The package URL, by which scanners find advisories. Our own crates are not those of the same name in the registry."""
    origin = "" if package["source"] else f"?download_url=file://{pathlib.Path(package['manifest_path']).parent.name}"
    return f"pkg:cargo/{package['name']}@{urllib.parse.quote(package['version'])}{origin}"


def component(package: dict, checksum: str | None) -> dict:
    """One crate in the bill of materials."""
    links = {"documentation": package["documentation"], "website": package["homepage"], "vcs": package["repository"]}
    fields = {
        "type": "application" if package["name"] == PACKAGE else "library",
        "bom-ref": url(package),
        "author": ", ".join(package["authors"]),
        **{name: package[name] for name in ("name", "version", "description")},
        "scope": "required",
        "hashes": checksum and [{"alg": "SHA-256", "content": checksum}],
        # Old manifests have a slash for OR.
        "licenses": [{"expression": re.sub(" ?/ ?", " OR ", package["license"])}],
        "purl": url(package),
        "externalReferences": [{"type": kind, "url": link} for kind, link in links.items() if link],
    }
    return {name: value for name, value in fields.items() if value}


def bill(out: pathlib.Path, packages: list[dict]) -> None:
    """Writes the bill of materials. It has no time and no serial number, so that packages can be reproduced.
    cargo-cyclonedx would compile for minutes first, and lists crates that are not linked."""
    locked = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    checksums = {(p["name"], p["version"]): p.get("checksum") for p in locked}
    components = [component(p, checksums[p["name"], p["version"]]) for p in packages]
    bom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": next(c for c in components if c["name"] == PACKAGE)},
        "components": [c for c in components if c["name"] != PACKAGE],
        "dependencies": [{"ref": url(p), "dependsOn": sorted(p["uses"])} for p in packages],
    }
    (out / "atoll.cdx.json").write_text(json.dumps(bom, indent=1) + "\n")


def texts_of(package: dict) -> list[str]:
    """The texts of the licences that a crate brings."""
    folder = pathlib.Path(package["manifest_path"]).parent
    files = [p for p in folder.rglob("*") if p.is_file() and p.name.upper().startswith(NAMES)]
    plain = [p for p in sorted(files) if p.suffix.lower() in ("", ".md", ".txt") or p.suffix[1:].isupper()]
    texts = [path.read_text(errors="replace").strip() for path in plain]
    if not texts and "Apache-2.0" in re.split(r" OR |/", package["license"] or ""):
        # One of those to choose from, with a text that is the same for everybody and is our own too.
        texts = [(ROOT / "LICENSE").read_text().strip()]
    return [text for text in texts if text]


def licences(out: pathlib.Path, packages: list[dict]) -> None:
    """Writes whose work is in the binaries, and each text once."""
    listed = ["Atoll contains work of others. Each is named with its licence, and the numbers of the texts that it brings.", ""]
    numbers: dict[str, int] = {}
    name, where, licence = STANDARD_LIBRARY
    number = numbers.setdefault((ROOT / "LICENSE").read_text().strip(), 1)
    listed.append(f"{name} ({licence}) [{number}] {where}")
    for package in packages:
        if package["source"] is None:
            continue
        texts = texts_of(package)
        if not texts or not package["license"]:
            sys.exit(f"{package['name']} {package['version']} ({package['license']}) brings no text of its licence")
        found = sorted({numbers.setdefault(text, len(numbers) + 1) for text in texts})
        shown = ", ".join(map(str, found))
        where = package["repository"] or "https://crates.io/crates/" + package["name"]
        listed.append(f"{package['name']} {package['version']} ({package['license']}) [{shown}] {where}")
    for text, number in numbers.items():
        listed += ["", "=" * 100, f"[{number}]", "", text]
    (out / "THIRD-PARTY.txt").write_text("\n".join(listed) + "\n")


def main() -> None:
    out = pathlib.Path(sys.argv[1]).resolve() if len(sys.argv) > 1 else OUT
    out.mkdir(parents=True, exist_ok=True)
    if not shutil.which("cargo"):
        sys.exit("cargo is needed")
    packages = dependencies()
    licences(out, packages)
    bill(out, packages)
    print(f"{out}: atoll.cdx.json, THIRD-PARTY.txt")


if __name__ == "__main__":
    main()
