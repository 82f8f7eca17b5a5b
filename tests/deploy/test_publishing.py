"""The steps of `.ci/release`, in a copy of the checkout. Uploads go only to local stand-ins."""

import json
import os
import re
import shutil
import subprocess
import tarfile
import tomllib
import zipfile

import pytest
import yaml

from tests.deploy.registries import Registries, programs
from tests.support.tools import ROOT

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
NEXT_VERSION = "99.0.0"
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
@pytest.mark.parametrize("is_prepared", [False, True], ids=["as-it-is", "prepared"])
def test_prepare_sets_all_names_and_verify_refuses_what_is_left(run, clone, is_prepared):
    """The release runs this test too, in a checkout that is already prepared."""
    if is_prepared:
        run(f"{PREPARE} https://github.com/no-such-shop/atoll --maintainer 'A <a@shops.test>' && {COMMIT}")
    run(f"{PREPARE} git@git.test:shops/atoll {OPTIONS}", "must have the form https://")
    for address in ("https://github.com/shops", "https://github.com/shops/atoll/issues", f"{ADDRESS}/tree/main"):
        run(f"{PREPARE} {address} {OPTIONS}", "must have the form https://")
    for address in ("https://atoll.example/source/atoll", "https://github.com/OWNER/REPOSITORY"):
        run(f"{PREPARE} {address} {OPTIONS}", "is a placeholder")
    run(f"{PREPARE} {ADDRESS} --maintainer nobody", "must have the form 'NAME")
    pom = clone / "clients/java/pom.xml"
    pom.write_text(re.sub("<groupId>[^<]*", "<groupId>example.atoll", pom.read_text(), count=1))
    run(f"{PREPARE} {ADDRESS} --maintainer 'A <a@shops.test>'", "pass --java-group")
    run("git reset --quiet --hard")
    error_types = run("git grep atoll.example/errors")

    run(f"{PREPARE} https://git.test/former/atoll.git {OPTIONS} --java-group test.1-former.new")
    assert "package test.x1former.xnew;" in run("git grep -h ^package -- '*/Bucket.java'")
    run(f"{PREPARE} {ADDRESS} {OPTIONS}", "commit or stash")
    run(f"{COMMIT} && {PREPARE} {ADDRESS} {OPTIONS} && {COMMIT} && {VERIFY}")
    assert "the Maven group is test.my-shops.atoll." in run(f"{PREPARE} https://github.com/moved/atoll --maintainer 'A <a@shops.test>'")
    run("git reset --quiet --hard")
    assert run("git grep -lE 'git.test/former|1-?former'") == "tests/deploy/test_publishing.py\n"
    # Only Maven's coordinates keep the hyphen, and they never lose it.
    run("! git grep -E 'test/my-shops|myshops.atoll:atoll' -- . ':!tests/deploy/test_publishing.py'")
    assert run("git grep atoll.example/errors") == error_types
    for name, text in {
        "clients/python/pyproject.toml": f'"{ADDRESS}"',
        "clients/javascript/package.json": f'"git+{ADDRESS}.git"',
        "clients/go/atollotel/go.mod": "module git.test/shops/atoll/clients/go/atollotel\n",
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
        ("clients/go/go.mod", "git.test", "other.test", "the module path in clients/go/go.mod"),
        ("clients/go/atollotel/go.mod", "git.test", "other.test", "the module path in clients/go/atollotel/go.mod"),
        ("clients/python/pyproject.toml", VERSION, "0.0.1", "does not match version 0.0.1"),
        ("CHANGELOG.md", f"## {VERSION}", "## Next", "has no section"),
    ]:
        text = (clone / name).read_text()
        (clone / name).write_text(text.replace(old, new))
        run(VERIFY, error)
        (clone / name).write_text(text)


@pytest.mark.ci
def test_a_clone_on_windows_has_the_same_bytes(run):
    run("git clone --quiet --config core.autocrlf=true . ../windows && diff --recursive --brief --exclude .git . ../windows")


@pytest.mark.ci
def test_untried_platforms_do_not_gate_the_release():
    for name in ("pr", "release"):
        for job in yaml.safe_load((ROOT / f".github/workflows/{name}.yaml").read_text())["jobs"].values():
            assert not re.search("macos|-arm", str(job)) or job.get("continue-on-error"), job


@pytest.fixture
def packages(run, clone):
    """The folder for the files of a release, in a prepared clone."""
    run(f"{PREPARE} {ADDRESS} {OPTIONS} && {COMMIT} && mkdir -p target/packages")
    return clone / "target/packages"


def check_repeatable(run, registries, name, uploads, **variables):
    """The registry stores each upload, but its answer is an error. So each attempt gets one package further."""
    command = f".ci/release upload {name}"
    variables |= registries.variables()
    for count, _ in enumerate(uploads, 1):
        said = run(f"! {command} 2>&1", **variables)
        assert registries.uploads == uploads[:count], said
    run(command, **variables)
    assert registries.uploads == uploads


@pytest.mark.ci
@pytest.mark.needs("curl", "npm")
def test_uploads_of_crates_npm_and_go_can_be_repeated(run, packages, tmp_path):
    with Registries(VERSION) as registries:
        path = programs(tmp_path)
        check_repeatable(run, registries, "crates", ["dynamo-core", "atoll-client"], PATH=path)
        run(".ci/release upload crates", "status 503", PATH=path, CRATES_INDEX_URL=f"{registries.url}/down")

    (tmp_path / "package.json").write_text(json.dumps({"name": "atoll-client", "version": VERSION}))
    with tarfile.open(packages / f"atoll-client-{VERSION}.tgz", "w:gz") as archive:
        archive.add(tmp_path / "package.json", "package/package.json")
    with Registries(VERSION) as registries:
        (tmp_path / "npmrc").write_text(f"{registries.url.removeprefix('http:')}/npm/:_authToken=test\nfetch-retries=0\nupdate-notifier=false\n")
        settings = {"npm_config_userconfig": str(tmp_path / "npmrc"), "npm_config_cache": str(tmp_path / "cache")}
        check_repeatable(run, registries, "npm", ["npm"], **settings)
        # The first version is uploaded by hand, before the workflow rehearses it.
        run(".ci/release upload npm --dry-run", **settings, **registries.variables())
        assert registries.uploads == ["npm"]

    run(f"git clone --quiet --bare . ../origin && git remote add origin ../origin && git tag v{VERSION}")
    hook = tmp_path / "origin/hooks/pre-receive"
    hook.symlink_to("/bin/false")
    advice = run("! .ci/release upload go 2>&1").partition("in your clone: ")[2]
    hook.unlink()
    run(advice)
    hook.symlink_to("/bin/false")
    run(".ci/release upload go")
    assert run("git -C ../origin tag") == f"clients/go/atollotel/v{VERSION}\nclients/go/v{VERSION}\n"


@pytest.mark.ci
def test_publish_can_be_repeated_and_adds_a_late_architecture(run, packages, tmp_path):
    files = [f"atoll-{VERSION}.tgz", f"atoll_{VERSION}_amd64.deb", f"atoll-{VERSION}-linux-amd64.tar.gz"]
    for name in [*files, "atoll_0.0.1_amd64.deb"]:
        (packages / name).touch()
    path = programs(tmp_path)
    run(".ci/release publish registry.test", "connection lost", PATH=path)
    assert (tmp_path / "image").read_text().endswith("-amd64\n")
    (tmp_path / "arm64").touch()
    run(".ci/release publish registry.test", PATH=path)
    assert (tmp_path / "image").read_text().endswith("-arm64\n")
    assert (tmp_path / "drafts").read_text() == f"v{VERSION}\n"
    assert set(re.findall(r"/packages/(\S+)", (tmp_path / "uploaded").read_text())) == set(files)


def raise_version(clone, names):
    for name in names:
        (clone / name).write_text((clone / name).read_text().replace(VERSION, NEXT_VERSION))


@pytest.mark.ci
def test_verify_lists_every_file_that_the_next_version_must_change(run, clone, packages):
    raise_version(clone, ["Cargo.toml", "CHANGELOG.md"])
    verify = f".ci/release verify v{NEXT_VERSION}"
    listed = set(re.findall(r" in (\S+), whose tag", run(f"! {verify} 2>&1")))
    named = run(f"git grep -lF {VERSION} -- docker helm/atoll/Chart.yaml '*/pom.xml' '*/pyproject.toml' 'clients/*.json' '*Cargo.lock' docs/install.md")
    assert {"docker/compose.yaml", "docker/make-secrets", "clients/java/README.md", *named.split()} <= listed
    raise_version(clone, listed)
    run(verify)


@pytest.mark.ci
@pytest.mark.needs("openssl")
def test_the_image_test_starts_the_image_that_was_built(run, clone, tmp_path):
    raise_version(clone, ["Cargo.toml"])
    (clone / "docker/atoll.profdata").write_text("a profile")
    run(".ci/release image registry.test", PATH=programs(tmp_path))
    assert set((tmp_path / "started").read_text().splitlines()) == {f"run atoll:{NEXT_VERSION}", f"compose atoll:{NEXT_VERSION}"}


@pytest.mark.crates
@pytest.mark.needs("curl", "mvn")
def test_uploads_to_pypi_and_maven_can_be_repeated(run, clone, packages, tmp_path):
    run(f"python3 -m pip wheel --quiet --no-deps --wheel-dir {packages} clients/python")
    with Registries(VERSION) as registries:
        check_repeatable(run, registries, "pypi", ["pypi"])

    server = "<server><id>central</id><username>test</username><password>test</password></server>"
    (tmp_path / "settings.xml").write_text(f"<settings><servers>{server}</servers></settings>")
    with Registries(VERSION) as registries:
        java = clone / "clients/java"
        (java / ".mvn").mkdir(exist_ok=True)
        (java / ".mvn/maven.config").write_text(f"--settings={tmp_path}/settings.xml\n-Dgpg.skip\n")
        check_repeatable(run, registries, "maven", ["maven"])
        published = ("atoll-client-shaded", "atoll-spring-session-starter")
        uploaded = re.findall(rb"test/my-shops/atoll/([\w-]+)/[\d.]+/", registries.body)
        assert {name.decode() for name in uploaded} == {"atoll-parent", *published}
        for artifact in published:
            for end in (".pom", ".jar", "-sources.jar", "-javadoc.jar"):
                assert f"test/my-shops/atoll/{artifact}/{VERSION}/{artifact}-{VERSION}{end}".encode() in registries.body, artifact + end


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
        assert len(list(clone.glob(f"clients/java/*/target/*-{kind}.jar"))) == (clone / "clients/java/pom.xml").read_text().count("<module>")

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
