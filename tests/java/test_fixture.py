"""The JUnit fixture of the Java client's README, in a Maven project."""

import os
import socket
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.java.projects import PACKAGES, POM, block, boot_parent, imports, shell

pytestmark = [pytest.mark.java, pytest.mark.needs("javac", "mvn")]
JUNIT = "<dependency><groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter</artifactId><scope>test</scope></dependency>"
TEST = """
  @Test
  void storesValue() throws IOException {
    try (AtollClient client = AtollClient.builder().endpoints(atollUrl).timeout(Duration.ofMinutes(1)).build()) {
      client.bucket("b").put("k", "v");
      Assertions.assertEquals("v", client.bucket("b").get("k").text().orElseThrow());
    }
    Files.writeString(Path.of("url"), atollUrl);
  }"""


def test_the_fixture_starts_and_stops_a_cluster(installed: Path, binary: Path, tmp_path: Path) -> None:
    (tmp_path / "pom.xml").write_text(POM.format(parent=boot_parent("4.2.0"), dependencies=block("xml", "atoll-client") + JUNIT, plugins=""))
    sources = tmp_path / "src/test/java"
    sources.mkdir(parents=True)
    packages = [*PACKAGES, "java.io", "org.junit.jupiter.api", "org.junit.jupiter.api.io"]
    (sources / "ShopTest.java").write_text(f"{imports(packages)} class ShopTest {{ {block('java', '@BeforeAll')} {TEST} }}")
    shell("mvn --quiet --batch-mode test", tmp_path, PATH=f"{binary.parent}:{os.environ['PATH']}")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", urlsplit((tmp_path / "url").read_text()).port))
