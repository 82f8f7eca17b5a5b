"""What the Java dependencies do to the application around them, on Spring Boot 3 and 4."""

import json
import os
import re
import subprocess
from pathlib import Path
from zipfile import ZipFile

import pytest

from tests.java.cluster import Cluster
from tests.java.projects import JVM_OPTIONS, PACKAGES, README, SPRING_PACKAGES, block, boot_parent, imports, resolve, starters

pytestmark = [pytest.mark.java, pytest.mark.needs("javac", "mvn")]
STARTER = block("xml", "atoll-spring-session")
APPLICATION = """
@SpringBootApplication class App {
  record Order(long totalCents) {}
  record Named(@com.fasterxml.jackson.annotation.JsonProperty("sum") long total) {}

  static void show(Callable<Object> call) throws Exception {
    try {
      System.out.println("SEEN " + call.call());
    } catch (IllegalArgumentException e) {
      System.out.println("SEEN " + (e.getMessage().contains("is not using") ? "refused" : e));
    }
  }

  public static void main(String[] args) throws Exception {
    try (var context = SpringApplication.run(App.class, args)) { STATEMENTS }
  }

  MEMBERS
}"""
SURROUNDINGS = """
  show(() -> org.springframework.boot.http.client.ClientHttpRequestFactoryBuilder.detect().build().getClass());
  show(() -> org.slf4j.LoggerFactory.getILoggerFactory().getClass());
  var adapter = context.getBean(org.springframework.web.servlet.mvc.method.annotation.RequestMappingHandlerAdapter.class);
  show(() -> adapter.getMessageConverters().stream().map(Object::getClass).toList());
  show(() -> context.getBean(ObjectMapper.class).writeValueAsString(List.of(new Order(1), Instant.EPOCH)));"""
VALUES = """
  Bucket bucket = context.getBean(AtollClient.class).bucket("order-history");
  for (Object value : List.of(new Order(1), new Named(2), context.getBean(ObjectMapper.class).createObjectNode().put("a", 3))) {
    show(() -> {
      bucket.put("k", value);
      KeyState read = bucket.get("k");
      return read.json(value.getClass()).get().equals(value) ? read.text().get() : "misread";
    });
  }"""
CUSTOMIZER = """
  @org.springframework.context.annotation.Bean
  example.atoll.spring.AtollClientCustomizer mapper(ObjectMapper mapper) { return builder -> builder.objectMapper(mapper); }"""


class Application:
    """A web application with a naming strategy. It takes Atoll's properties from the environment."""

    def __init__(self, cluster: Cluster, boot_version: str, dependency: str) -> None:
        is_boot_3 = boot_version.startswith("3.")
        own = starters("web") if is_boot_3 else starters("web", "restclient")
        self.cluster = cluster
        # The first dependency wins a conflict of versions.
        self.classpath = resolve(cluster.folder, dependency + own, boot_parent(boot_version))
        self.jars = set(map(Path, self.classpath.split(":")))
        jackson = "com.fasterxml.jackson.databind" if is_boot_3 else "tools.jackson.databind"
        self.packages = [jackson, *SPRING_PACKAGES, *(name for name in PACKAGES if dependency or name.startswith("java."))]

    def run(self, statements: str, *options: str, members: str = "") -> list[str]:
        folder = self.cluster.folder
        (folder / "App.java").write_text("package app;" + imports(self.packages) + APPLICATION.replace("STATEMENTS", statements).replace("MEMBERS", members))
        subprocess.run(["javac", *(f"-J{option}" for option in JVM_OPTIONS), "-cp", self.classpath, "-d", "classes", "App.java"], cwd=folder, check=True)
        settings = ["--server.address=127.0.0.1", "--server.port=0", "--atoll.timeout=30s", "--spring.jackson.property-naming-strategy=SNAKE_CASE"]
        command = ["java", *JVM_OPTIONS, "-cp", f"classes:{self.classpath}", "app.App", *settings, *options]
        result = subprocess.run(command, cwd=folder, env=os.environ | self.cluster.variables, stdout=subprocess.PIPE, text=True, timeout=600, check=False)
        assert result.returncode == 0, result.stdout
        return re.findall(r"^SEEN (.*)", result.stdout, re.MULTILINE)


def test_the_client_is_one_jar_with_only_its_own_packages(classpath: str) -> None:
    with ZipFile(classpath) as jar:
        files = [name for name in jar.namelist() if not name.endswith("/")]
    own = PACKAGES[0].replace(".", "/")
    assert [name for name in files if not re.match(rf"{own}/|META-INF/(maven/|[^/]+$)", name)] == []


def test_the_jar_has_the_licence_of_each_library(classpath: str) -> None:
    licences = {
        "hc": ("LICENSE", "Apache License"),
        "jackson": ("LICENSE", "Apache License"),
        "publicsuffix": ("PublicSuffixList-LICENSE", "Mozilla Public License"),
        "slf4j": ("SLF4J-LICENSE", "QOS.ch"),
    }
    with ZipFile(classpath) as jar:
        assert {match[1] for name in jar.namelist() if (match := re.search(r"/shaded/(\w+)/", name))} == licences.keys()
        notice = jar.read("META-INF/NOTICE").decode()
        for name, words in licences.values():
            assert words in jar.read(f"META-INF/{name}").decode()
            assert name in notice
        assert "The Apache Software Foundation" in notice


def test_a_module_stores_its_values(classpath: str, cluster: Cluster) -> None:
    connect = cluster.localize(block("java", "AtollClient.builder()").split("\n\n")[0])
    program = f"class Shop {{ public static void main(String[] args) {{ {connect} {block('java', 'record Address')} }} }}"
    (cluster.folder / "Shop.java").write_text("package shop;" + imports(PACKAGES) + program)
    (cluster.folder / "module-info.java").write_text(block("java", "module shop"))
    subprocess.run(["javac", "-p", classpath, "-d", "classes", "module-info.java", "Shop.java"], cwd=cluster.folder, check=True)
    command = ["java", *JVM_OPTIONS, "-p", f"classes:{classpath}", "-m", "shop/shop.Shop"]
    assert subprocess.check_output(command, cwd=cluster.folder, env=os.environ | cluster.variables, text=True, timeout=300) == "Oslo\n"


def test_every_property_has_metadata(installed: Path) -> None:
    metadata = json.loads((installed / "spring-session/target/classes/META-INF/spring-configuration-metadata.json").read_text())
    assert [entry["name"] for entry in metadata["properties"]] == re.findall(r"^\| `(.*?)` \|", README, re.MULTILINE)


def test_the_starter_leaves_the_application_as_it_was(installed: Path, cluster: Cluster, boot_version: str) -> None:
    before = Application(cluster, boot_version, "")
    after = Application(cluster, boot_version, STARTER)
    assert before.jars <= after.jars
    added = {jar.parent.parent.name for jar in after.jars - before.jars}
    assert added == {"atoll-client-shaded", "atoll-spring-session-starter", "spring-session-core"}
    assert after.run(SURROUNDINGS, "--atoll.use-application-mapper=true") == before.run(SURROUNDINGS) != []


def test_the_applications_mapper_is_used_only_on_request(installed: Path, cluster: Cluster, boot_version: str) -> None:
    application = Application(cluster, boot_version, STARTER)
    converted = ['{"sum":2}', '{"a":3}']
    assert application.run(VALUES) == ['{"totalCents":1}', *(converted if boot_version.startswith("3.") else ["refused"] * 2)]
    assert application.run(VALUES, "--atoll.use-application-mapper=true") == ['{"total_cents":1}', *converted]
    assert application.run(VALUES, members=CUSTOMIZER) == ['{"total_cents":1}', *converted]
