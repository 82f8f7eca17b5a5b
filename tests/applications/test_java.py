"""Java programs with the shaded client, and each way in which the README lets it find OpenTelemetry."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.applications.collector import Traced
from tests.java.projects import JVM_OPTIONS, PACKAGES, SPRING_PACKAGES, block, boot_parent, imports, install, resolve, starters

pytestmark = [pytest.mark.applications, pytest.mark.needs("javac", "mvn")]
AGENT = "<dependency><groupId>io.opentelemetry.javaagent</groupId><artifactId>opentelemetry-javaagent</artifactId><version>2.34.0</version></dependency>"
# Spring Boot 3 chooses a version of OpenTelemetry that cannot tell whether the global instance is set.
BOOT_3 = "3.5.16"
BOOT_4 = "4.2.0"
SDK = "io.opentelemetry.sdk.autoconfigure.AutoConfiguredOpenTelemetrySdk.builder()"
PROGRAM = """class Shop {
  public static void main(String[] args) {
    var builder = AtollClient.builder().endpoints(args[0]).timeout(Duration.ofMinutes(1));
    SETUP
    var span = openTelemetry.getTracer("shop").spanBuilder("page").startSpan();
    try (var client = builder.build(); var scope = span.makeCurrent()) {
      String key = "secret-" + UUID.randomUUID();
      client.bucket("carts").get(key);
      client.bucket("carts").put(key, "secret-value");
      client.bucket("carts").put(key, "secret-value", o -> o.ifMatch("0"));
    } catch (AtollException e) {
      System.out.println(e.code());
    }
    span.end();
  }
}"""
SPRING_PROGRAM = """@SpringBootApplication @RestController class Shop {
  @GetMapping("/page")
  void page(jakarta.servlet.http.HttpSession session) { session.setAttribute("user", "secret-user"); }

  public static void main(String[] args) throws Exception {
    try (var context = SpringApplication.run(Shop.class, args)) {
      String port = context.getEnvironment().getProperty("local.server.port");
      java.net.URI.create("http://127.0.0.1:" + port + "/page").toURL().openStream().readAllBytes();
    }
  }
}"""


@pytest.fixture(scope="module", autouse=True)
def installed(tmp_path_factory: pytest.TempPathFactory) -> None:
    install(tmp_path_factory.mktemp("clone"))


def libraries(*names: str) -> str:
    return "".join(f"<dependency><groupId>io.opentelemetry</groupId><artifactId>opentelemetry-{name}</artifactId></dependency>" for name in names)


def run(folder: Path, classpath: str, source: str, arguments: list[str], variables: dict[str, str]) -> None:
    (folder / "Shop.java").write_text("package shop;" + imports(PACKAGES) + source)
    subprocess.run(["javac", *(f"-J{option}" for option in JVM_OPTIONS), "-cp", classpath, "-d", "classes", "Shop.java"], cwd=folder, check=True)
    command = ["java", *JVM_OPTIONS, "-cp", f"classes:{classpath}", "shop.Shop", *arguments]
    subprocess.run(command, cwd=folder, env=os.environ | variables, timeout=600, check=True)


def check_program(traced: Traced, folder: Path, classpath: str, setup: str, **variables: str) -> None:
    exporting = {
        "OTEL_SERVICE_NAME": folder.name,
        "OTEL_EXPORTER_OTLP_ENDPOINT": traced.collector_url,
        "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf",
        "OTEL_METRICS_EXPORTER": "none",
        "OTEL_LOGS_EXPORTER": "none",
    }
    run(folder, classpath, PROGRAM.replace("SETUP", setup), [traced.url], exporting | variables)
    calls = traced.check(folder.name, ["secret"])
    assert [(call.name, call.is_error) for call in calls] == [("get carts", False), ("put carts", False), ("put carts", True)]


@pytest.mark.parametrize(
    ("boot_version", "setup"),
    [
        pytest.param(BOOT_4, f"var openTelemetry = {SDK}.setResultAsGlobal().build().getOpenTelemetrySdk();", id="global"),
        pytest.param(BOOT_3, f"var openTelemetry = {SDK}.build().getOpenTelemetrySdk(); {block('java', 'openTelemetry')}", id="passed"),
    ],
)
def test_the_sdk(traced: Traced, tmp_path: Path, boot_version: str, setup: str) -> None:
    dependencies = block("xml", "atoll-client") + libraries("sdk-extension-autoconfigure", "exporter-otlp", "api")
    check_program(traced, tmp_path, resolve(tmp_path, dependencies, boot_parent(boot_version)), setup)


@pytest.mark.parametrize("boot_version", [BOOT_3, BOOT_4])
def test_the_agent(traced: Traced, tmp_path: Path, boot_version: str) -> None:
    agent = resolve(tmp_path, AGENT)
    classpath = resolve(tmp_path, block("xml", "atoll-client") + libraries("api"), boot_parent(boot_version))
    setup = "var openTelemetry = io.opentelemetry.api.GlobalOpenTelemetry.get();"
    check_program(traced, tmp_path, classpath, setup, JAVA_TOOL_OPTIONS=f"-javaagent:{agent}")


def test_a_session_of_spring_boot(traced: Traced, tmp_path: Path) -> None:
    classpath = resolve(tmp_path, starters("web", "opentelemetry") + block("xml", "atoll-spring-session"), boot_parent(BOOT_4))
    properties = {
        "server.address": "127.0.0.1",
        "server.port": "0",
        "spring.application.name": "spring-shop",
        "atoll.endpoints": traced.url,
        "atoll.timeout": "60s",
        "management.tracing.sampling.probability": "1",
        "management.opentelemetry.tracing.export.otlp.endpoint": f"{traced.collector_url}/v1/traces",
        "management.otlp.metrics.export.enabled": "false",
    }
    run(tmp_path, classpath, imports(SPRING_PACKAGES) + SPRING_PROGRAM, [f"--{name}={value}" for name, value in properties.items()], {})
    assert "change sessions" in [call.name for call in traced.check("spring-shop", ["secret"])]
