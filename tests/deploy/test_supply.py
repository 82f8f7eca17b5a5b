"""What a release says of what is in it is complete: every package of the workspace that is in the image, and every
crate of the lock file that is linked into it, with an allowed licence and its text."""
import json
import pathlib
import re
import runpy
import subprocess
import sys
import tempfile
import tomllib

import pytest
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

from tests.support.tools import ROOT

pytestmark = pytest.mark.ci

# The workspace's own packages that are in the binary `atoll`.
OWN = {"dynamo-core", "service-kit", "membership-svc", "storage-node", "request-router", "anti-entropy-worker",
       "atoll-client", "bench"}

LOCKED = {(p["name"], p["version"]): p for p in tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]}


def graph(bom: dict) -> None:
    """Something depends on each component, and the lock file has each such dependency."""
    names = {c["bom-ref"]: (c["name"], c["version"]) for c in [bom["metadata"]["component"], *bom["components"]]}
    edges = [(entry["ref"], used) for entry in bom["dependencies"] for used in entry["dependsOn"]]
    assert {used for _, used in edges} == {c["bom-ref"] for c in bom["components"]}
    for user, used in edges:
        name, version = names[used]
        assert {name, f"{name} {version}"} & set(LOCKED[names[user]]["dependencies"]), f"{user} does not use {used}"


def bill(out: pathlib.Path, linked: set[tuple[str, str]]) -> int:
    text = (out / "atoll.cdx.json").read_text()
    schema = JsonStrictValidator(SchemaVersion.V1_5)
    assert schema.validate_str(text) is None, schema.validate_str(text)
    assert schema.validate_str(text.replace('"SHA-256"', '"SHA-0"', 1)), "the schema takes anything"
    bom = json.loads(text)
    graph(bom)
    assert (bom["bomFormat"], bom["specVersion"]) == ("CycloneDX", "1.5"), bom["specVersion"]
    assert bom["metadata"]["component"]["name"] == "atoll-cli"
    assert str(ROOT) not in text, "the bill tells where it was made"
    named = {(c["name"], c["version"]) for c in bom["components"]}
    assert OWN <= {name for name, _ in named}, OWN - {name for name, _ in named}
    missing = {p for p in linked if p[0] != "atoll-cli"} - named
    assert not missing, f"not in the bill: {missing}"
    foreign = [c for c in bom["components"] if c["name"] not in OWN]
    unhashed = [c["name"] for c in foreign if not c.get("hashes")]
    assert not unhashed, f"without a checksum: {unhashed}"
    return len(named)


def licences(out: pathlib.Path, linked: set[tuple[str, str]]) -> int:
    text = (out / "THIRD-PARTY.txt").read_text()
    head, *bodies = re.split(r"^={100}\n\[(\d+)\]\n", text, flags=re.MULTILINE)
    texts = dict(zip(bodies[::2], bodies[1::2]))
    listed = {}
    for line in head.splitlines()[2:]:
        if line:
            name, version, licence, numbers = re.match(r"^(.+?) ?([\d][^ ]*)? \((.+)\) \[([\d, ]+)\] http", line).groups()
            listed[name, version] = (licence, numbers.split(", "))
    foreign = {p for p in linked if p[0] not in OWN | {"atoll-cli"}}
    assert foreign == {p for p in listed if p[1]}, foreign ^ set(listed)
    rules = tomllib.loads((ROOT / "deny.toml").read_text())["licenses"]
    exceptions = {rule["crate"]: rule["allow"] for rule in rules["exceptions"]}
    for package, (licence, numbers) in listed.items():
        allowed = rules["allow"] + exceptions.get(package[0], [])
        # One of the choices, with each of its parts.
        choices = re.split(r" OR | ?/ ?", licence.replace("(", "").replace(")", ""))
        fits = [c for c in choices if all(part.split(" WITH ")[0] in allowed for part in c.split(" AND "))]
        assert fits, f"{package}: {licence} is not allowed by deny.toml"
        assert all(number in texts for number in numbers), f"{package}: a text is missing"
        # Some files only say who holds the copyright; one of them has to be the licence.
        assert any(len(texts[number].strip()) > 400 for number in numbers), f"{package}: no licence among its texts"
    return len(listed)


def test_bill_of_materials_and_licences() -> None:
    linked = {(p["name"], p["version"]) for p in runpy.run_path(str(ROOT / "docker/supply_chain.py"))["dependencies"]()}
    assert linked <= set(LOCKED), "not what the lock file has"
    assert "tikv-jemalloc-sys" in dict(linked), "the allocator of shipped binaries is missing"
    with tempfile.TemporaryDirectory() as folder:
        out, again = pathlib.Path(folder, "first"), pathlib.Path(folder, "again")
        for place in (out, again):
            subprocess.run([sys.executable, ROOT / "docker/supply_chain.py", place], check=True, stdout=subprocess.DEVNULL)
        for file in out.iterdir():
            assert file.read_bytes() == (again / file.name).read_bytes(), f"{file.name} differs from run to run"
        print(f"ok   bill      {bill(out, linked)} components")
        print(f"ok   licences  {licences(out, linked)} works of others")
