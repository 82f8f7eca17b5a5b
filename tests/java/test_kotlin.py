"""Values of real Kotlin classes, with each Jackson that the client can use."""

import subprocess
from pathlib import Path

import pytest

from tests.java.projects import JVM_OPTIONS, resolve

pytestmark = [pytest.mark.java, pytest.mark.needs("javac", "mvn")]
KOTLIN = "2.2.21"
LOST = dict.fromkeys(["paid", "nested", "prefix", "unwritten", "internal"], "refused")
WITHOUT_MODULE = LOST | dict.fromkeys(["unpaid", "val", "var", "computed"], "same") | {"no_default": "unreadable"}
# The client leaves Kotlin's classes to the module, which has gaps of its own.
WITH_MODULE = dict.fromkeys(WITHOUT_MODULE.keys() - {"prefix", "internal"}, "same")


def dependencies(*artifacts):
    template = "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></dependency>"
    return "".join(template.format(*artifact.split(":")) for artifact in artifacts)


@pytest.fixture(scope="module")
def libraries(tmp_path_factory):
    artifacts = dependencies(
        f"org.jetbrains.kotlin:kotlin-compiler-embeddable:{KOTLIN}",
        f"org.jetbrains.kotlin:kotlin-reflect:{KOTLIN}",
        "com.fasterxml.jackson.module:jackson-module-kotlin:2.23.0",
        "com.fasterxml.jackson.datatype:jackson-datatype-jsr310:2.23.0",
        "tools.jackson.module:jackson-module-kotlin:3.0.4",
    )
    return resolve(tmp_path_factory.mktemp("kotlin"), artifacts)


@pytest.fixture(scope="module")
def classes(classpath, libraries, tmp_path_factory):
    folder = tmp_path_factory.mktemp("classes")
    compiler = ["java", *JVM_OPTIONS, "-cp", libraries, "org.jetbrains.kotlin.cli.jvm.K2JVMCompiler", "-no-stdlib", "-no-reflect"]
    subprocess.run([*compiler, "-cp", f"{classpath}:{libraries}", "-d", folder, Path(__file__).with_name("Values.kt")], check=True)
    return folder


@pytest.mark.parametrize(
    ("mapper", "expected"),
    [
        ("private_copy", WITHOUT_MODULE),
        ("default", WITHOUT_MODULE),
        ("jackson2", WITHOUT_MODULE),
        # Jackson 3 sets no final field.
        ("jackson3", WITHOUT_MODULE | {"val": "refused"}),
        ("module2", WITH_MODULE),
        ("module3", WITH_MODULE),
    ],
)
def test_a_value_that_would_read_back_changed_is_refused(classpath, libraries, classes, mapper, expected):
    jars = [jar for jar in libraries.split(":") if mapper != "private_copy" or "jackson" not in Path(jar).name]
    output = subprocess.check_output(["java", *JVM_OPTIONS, "-cp", ":".join([str(classes), classpath, *jars]), "ValuesKt", mapper], text=True)
    seen = dict(line.split() for line in output.splitlines())
    assert {name: seen[name] for name in expected} == expected
