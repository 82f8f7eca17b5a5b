"""Builds the applications of `apps/`, with pinned dependencies."""

from pathlib import Path

from tests.support.tools import CACHE, cached, node_modules, require

MAVEN = "mvn --quiet --batch-mode"
# Only the source distributions of Django and django-redis have their tests.
SUITES = """
python3 -m venv .
bin/pip install -q -r suites.txt
bin/pip download -q --no-deps --no-binary django,django-redis --dest sources -c suites.txt django django-redis
for archive in sources/*.tar.gz; do tar -xf "$archive" -C sources; done
"""


def install(*names: str) -> Path:
    """Returns the directory that the commands of the applications call `{cache}`."""
    for name in names:
        match name:
            case "django" | "flask":
                script = "python3 -m venv --without-pip .; python3 -m pip --python bin/python install -q --no-compile -r requirements.txt"
                cached("sessions/python", script, "sessions/apps/python/requirements.txt")
            case "express" | "ioredis":
                node_modules("sessions/node", "sessions/apps/node")
            case "spring":
                require("mvn", "javac")
                cached("sessions/spring", f"{MAVEN} package", "sessions/apps/spring")
            case "java":
                require("mvn", "javac")
                cached("sessions/java", f"{MAVEN} dependency:copy-dependencies -DoutputDirectory=lib; javac -cp 'lib/*' Sentinel.java", "sessions/apps/java")
            case "scs":
                cached("sessions/go", "go build -o app .; go build -o sentinel/sentinel ./sentinel", "sessions/apps/go")
            case "php":
                require("php-cli", "php-redis")
            case "laravel":
                require("php-cli", "php-redis", "php-laravel-framework")
            case "rails":
                require("ruby-railties", "ruby-redis", "ruby-webrick")
            case "suites":
                cached("sessions/suites", SUITES, "sessions/suites.txt")
    return CACHE / "sessions"
