"""Maven projects outside the checkout, made from the code of the Java client's README."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from tests.support.tools import ROOT

README = (ROOT / "clients/java/README.md").read_text()
# These programs end before the optimizing compiler pays off.
JVM_OPTIONS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
PACKAGES = ["example.atoll", "java.nio.charset", "java.nio.file", "java.security", "java.time", "java.util", "java.util.concurrent", "java.util.function"]
SPRING_PACKAGES = [f"org.springframework.{name}" for name in ("boot", "boot.autoconfigure", "http", "web.bind.annotation", "web.server", "web.util")]
BOOT = "<groupId>org.springframework.boot</groupId>"
POM = """<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  {parent}
  <groupId>example</groupId><artifactId>app</artifactId><version>1</version>
  <dependencies>{dependencies}</dependencies>
  <build><plugins>{plugins}</plugins></build>
</project>"""


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", README, re.MULTILINE | re.DOTALL)


def block(language: str, containing: str) -> str:
    (found,) = (text for text in blocks(language) if containing in text)
    return found


def imports(packages: list[str]) -> str:
    return "".join(f"import {package}.*;\n" for package in packages)


def shell(script: str, folder: Path, **variables: str) -> None:
    subprocess.run(["bash", "-ec", script], cwd=folder, env=os.environ | variables | {"MAVEN_OPTS": " ".join(JVM_OPTIONS)}, check=True)


def install(clone: Path) -> Path:
    """Installs the jars with the README's command, and returns the copy of their sources."""
    shutil.copytree(ROOT / "clients/java", clone / "clients/java", ignore=shutil.ignore_patterns("target"))
    shell(block("sh", "install"), clone, ATOLL=str(clone))
    return clone / "clients/java"


def boot_parent(version: str) -> str:
    return f"<parent>{BOOT}<artifactId>spring-boot-starter-parent</artifactId><version>{version}</version></parent>"


def starters(*names: str) -> str:
    return "".join(f"<dependency>{BOOT}<artifactId>spring-boot-starter-{name}</artifactId></dependency>" for name in names)


def resolve(folder: Path, dependencies: str, parent: str = "") -> str:
    """Returns the class path of a project that has only these dependencies."""
    plugin = "<plugin><artifactId>maven-dependency-plugin</artifactId><version>3.6.1</version></plugin>"
    (folder / "pom.xml").write_text(POM.format(parent=parent, dependencies=dependencies, plugins=plugin))
    shell("mvn --quiet --batch-mode dependency:build-classpath -Dmdep.outputFile=classpath", folder)
    return (folder / "classpath").read_text()


def build_shop(folder: Path, boot_version: str) -> Path:
    """Returns the executable jar of the README's shop."""
    pom = POM.format(
        parent=boot_parent(boot_version),
        dependencies=starters("web", "security", "actuator") + block("xml", "atoll-spring-session"),
        plugins=f"<plugin>{BOOT}<artifactId>spring-boot-maven-plugin</artifactId></plugin>",
    )
    (folder / "pom.xml").write_text(pom)
    sources = folder / "src/main/java/shop"
    sources.mkdir(parents=True)
    (sources / "Shop.java").write_text("package shop;\n" + imports(PACKAGES + SPRING_PACKAGES) + block("java", "class Shop"))
    (sources / "Accounts.java").write_text(Path(__file__).with_name("Accounts.java").read_text())
    shell("mvn --quiet --batch-mode package -Dmaven.test.skip", folder)
    return folder / "target/app-1.jar"
