"""The Java client and the programs of its README, on a secured cluster."""

import contextlib
import os
import re
import subprocess

import pytest

from tests.java.projects import JVM_OPTIONS, PACKAGES, block, blocks, imports, shell
from tests.support.harness import eventually

pytestmark = [pytest.mark.java, pytest.mark.needs("javac", "mvn")]
FOLLOW = 'Executors.newSingleThreadExecutor().submit(() -> { catalog.follow(client.bucket("products")); return null; });'


@contextlib.contextmanager
def program(cluster, classpath, statements):
    source = (
        f"{imports(PACKAGES)} class Main {{ public static void main(String[] args) throws Exception {{\n{statements}\n}} }}\n{block('java', 'class Catalog')}"
    )
    (cluster.folder / "Main.java").write_text(cluster.localize(source))
    command = ["java", *JVM_OPTIONS, "-cp", classpath, "Main.java"]
    with subprocess.Popen(command, cwd=cluster.folder, env=os.environ | cluster.variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def evaluating(cluster, classpath, expression, setup=""):
    """Runs the quick start, and yields a function that evaluates the expression in that program."""
    loop = f"for (var in = new Scanner(System.in); in.hasNextLine(); in.nextLine()) System.out.println({expression});"
    with program(cluster, classpath, block("java", "AtollClient.builder()") + setup + loop) as process:

        def evaluate():
            print(file=process.stdin, flush=True)
            return process.stdout.readline().strip()

        assert process.stdout.readline()
        yield evaluate


def test_junit_tests_that_need_a_cluster(installed, cluster):
    cluster.atoll("bucket set prices --reconciliation lww --feed-s 1d")
    selection = "--projects client,spring-session -Dgroups=cluster -DexcludedGroups=other -DfailIfNoTests"
    shell(f"mvn --batch-mode --no-transfer-progress --fail-at-end test {selection}", installed, **cluster.variables)


def test_the_readme_prints_what_its_comments_say(classpath, cluster):
    statements = "".join(
        text for text in blocks("java") if not re.search(r"^(class Catalog |class Shop |module |@BeforeAll|builder\.openTelemetry)", text, re.MULTILINE)
    )
    with program(cluster, classpath, statements) as process:
        assert process.communicate(timeout=300)[0].splitlines() == re.findall(r"println\(.*; // (.*)", statements)
        assert process.returncode == 0


def test_a_read_succeeds_whichever_host_is_frozen(classpath, cluster):
    for host in 1, 2, 3:
        with evaluating(cluster, classpath, 'carts.get("dana").exists()') as read, cluster.frozen(host):
            # One of three reads starts at the frozen host. Each has the default timeout.
            assert [read() for _ in range(3)] == ["true"] * 3


def test_the_feed_loop_outlasts_an_expired_cursor_and_reports_an_outage(classpath, cluster, capfd):
    setup = 'var catalog = new Catalog(); catalog.prices.put("stale", "1");' + FOLLOW
    cluster.atoll("put products dune 9.99")
    with evaluating(cluster, classpath, "new TreeMap<>(catalog.prices)", setup) as prices:
        eventually("the first page arrives", lambda: prices() == "{dune=9.99, stale=1}")
        cluster.atoll("bucket set products --feed-s 2d")
        eventually("the copy is rebuilt", lambda: prices() == "{dune=9.99}")
        cluster.atoll("delete products dune")
        eventually("the delete arrives", lambda: prices() == "{}")
        for host in 1, 2, 3:
            cluster.atoll(f"dev stop {host}")
        eventually("the feed says why it is stuck", lambda: "The feed of bucket products is retrying after unreachable" in capfd.readouterr().err)


def test_the_feed_loop_starts_during_an_outage(classpath, cluster, capfd):
    connect = block("java", "AtollClient.builder()").split("\n\n")[0]
    report = "while (catalog.prices.isEmpty()) Thread.sleep(100); System.out.print(catalog.prices); System.exit(0);"
    cluster.atoll("put products dune 9.99")
    for host in 1, 2, 3:
        cluster.atoll(f"dev stop {host}")
    with program(cluster, classpath, f"{connect} var catalog = new Catalog(); {FOLLOW} {report}") as process:
        eventually("the loop says why it waits", lambda: "Cannot start the feed: unreachable" in capfd.readouterr().err, 300)
        for host in 1, 2, 3:
            cluster.atoll(f"dev start {host}")
        assert process.communicate(timeout=300)[0] == "{dune=9.99}"
