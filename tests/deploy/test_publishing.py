"""`.ci/release prepare` and `verify`, in a copy of the checkout. Nothing is uploaded."""

import os
import shutil
import subprocess
import tomllib
import zipfile

import pytest

from tests.support.tools import ROOT

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
ADDRESS = "https://git.test/shops/atoll"
OPTIONS = "--maintainer 'Q & A <qa@shops.test>' --java-group test.my-shops.atoll"
# Unlike `.ci/release prepare`, this does not format the Java sources.
PREPARE = "python3 -m tools.publishing prepare"
VERIFY = f".ci/release verify v{VERSION}"
COMMIT = "git -c user.name=test -c user.email=test@shops.test -c commit.gpgsign=false -c gc.auto=0 commit --quiet --all --message test"


@pytest.fixture
def clone(tmp_path):
    return tmp_path / "clone"


@pytest.fixture
def run(clone):
    def run(command, error=None, cwd=clone, **variables):
        env = {name: value for name, value in os.environ.items() if not name.startswith(("GIT_", "SOURCE_URL", "CARGO_TARGET_DIR"))}
        done = subprocess.run(command, shell=True, cwd=cwd, env=env | variables, capture_output=True, text=True, check=False, timeout=900)
        assert (done.returncode and error in done.stderr) if error else not done.returncode, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout

    for name in run("git ls-files -z", cwd=ROOT).split("\0")[:-1]:
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, clone / name, follow_symlinks=False)
    run(f"git init --quiet && git add --force . && {COMMIT}")
    return run


@pytest.mark.ci
def test_prepare_sets_all_names_and_verify_refuses_what_is_left(run, clone):
    run(f"{PREPARE} git@git.test:shops/atoll {OPTIONS}", "must have the form https://")
    for address in ("https://github.com/shops", "https://github.com/shops/atoll/issues", f"{ADDRESS}/tree/main"):
        run(f"{PREPARE} {address} {OPTIONS}", "must have the form https://")
    for address in ("https://atoll.example/source/atoll", "https://github.com/OWNER/REPOSITORY"):
        run(f"{PREPARE} {address} {OPTIONS}", "is a placeholder")
    run(f"{PREPARE} {ADDRESS} --maintainer nobody", "must have the form 'NAME")
    run(f"{PREPARE} {ADDRESS} --maintainer 'A <a@shops.test>'", "pass --java-group")
    error_types = run("git grep atoll.example/errors")

    run(f"{PREPARE} https://git.test/former/atoll.git {OPTIONS} --java-group test.1-former.new")
    assert "package test.x1former.xnew;" in run("git grep -h ^package -- '*/Bucket.java'")
    run(f"{PREPARE} {ADDRESS} {OPTIONS}", "commit or stash")
    run(f"{COMMIT} && {PREPARE} {ADDRESS} {OPTIONS} && {COMMIT} && {VERIFY}")
    assert "the Maven group is test.my-shops.atoll." in run(f"{PREPARE} https://github.com/moved/atoll --maintainer 'A <a@shops.test>'")
    run("git reset --quiet --hard")
    assert run("git grep -lE 'git.test/former|1-?former'") == "tests/deploy/test_publishing.py\n"
    assert run("git grep atoll.example/errors") == error_types
    for name, text in {
        "clients/python/pyproject.toml": f'"{ADDRESS}"',
        "clients/javascript/package.json": f'"git+{ADDRESS}.git"',
        "clients/java/pom.xml": "<name>Q &amp; A</name>",
        "clients/java/client/pom.xml": "<groupId>test.my-shops.atoll</groupId>",
        "clients/java/client/src/main/java/test/myshops/atoll/Bucket.java": "package test.myshops.atoll;",
        "helm/atoll/Chart.yaml": f"home: {ADDRESS}\n",
        "helm/atoll/rules/atoll.rules.yaml": f"runbook_url: {ADDRESS}/blob/main/docs/runbooks/Atoll",
    }.items():
        assert text in (clone / name).read_text(), name

    run(VERIFY, "but this repository is", SOURCE_URL="https://git.test/fork/atoll")
    for name, old, new, error in [
        ("helm/atoll/Chart.yaml", ADDRESS, "https://atoll.example/source", "Chart.yaml has the placeholder"),
        ("clients/javascript/package.json", '"name"', '"private": true, "name"', "is private"),
        ("clients/java/pom.xml", ADDRESS, "https://git.test/other/atoll", "pom.xml does not name the repository"),
        ("clients/go/go.mod", "git.test", "other.test", "the module path"),
        ("clients/python/pyproject.toml", VERSION, "0.0.1", "does not match version 0.0.1"),
        ("CHANGELOG.md", f"## {VERSION}", "## Next", "has no section"),
    ]:
        text = (clone / name).read_text()
        (clone / name).write_text(text.replace(old, new))
        run(VERIFY, error)
        (clone / name).write_text(text)


@pytest.mark.crates
@pytest.mark.needs("mvn")
def test_prepared_clients_can_be_published(run, clone, tmp_path):
    run(f".ci/release prepare {ADDRESS} {OPTIONS} && {COMMIT} && .ci/release clients")
    run("clients/java/check -DskipTests")
    for registry in ("crates", "pypi", "npm", "maven"):
        run(f".ci/release upload {registry} --dry-run")
    with zipfile.ZipFile(next(clone.glob("target/packages/*.whl"))) as wheel:
        assert b"](.." not in wheel.read(f"atoll_client-{VERSION}.dist-info/METADATA")
    for kind in ("sources", "javadoc"):
        assert len(list(clone.glob(f"clients/java/*/target/*-{kind}.jar"))) == 2

    # Go asks most hosts where a module's repository is, but it knows the layout of GitHub. Git then reads the local copy instead.
    address = "https://github.com/no-such-owner/no-such-repository"
    module = f"{address.removeprefix('https://')}/clients/go"
    run(f"{PREPARE} {address} {OPTIONS} && {COMMIT} && git tag clients/go/v{VERSION}")
    program = tmp_path / "program"
    program.mkdir()
    (program / "main.go").write_text(f'package main\nimport atoll "{module}"\nfunc main() {{ atoll.New(atoll.Config{{}}) }}\n')
    git = {"GIT_ALLOW_PROTOCOL": "file", "GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": f"url.{clone.as_uri()}.insteadOf", "GIT_CONFIG_VALUE_0": address}
    go = {"GOPROXY": "direct", "GOSUMDB": "off", "GOMODCACHE": str(tmp_path / "modules"), "GOFLAGS": "-modcacherw"}
    for command in ("mod init program", f"get {module}@v{VERSION}", "run ."):
        run(f"{ROOT}/.ci/tool go {command}", cwd=program, **git, **go)
