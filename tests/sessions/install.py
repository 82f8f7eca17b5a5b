"""Builds the applications of `apps/`, with pinned dependencies and the exact text of the recipes in docs/redis.md."""

import shlex
from pathlib import Path

from tests.deploy.blocks import blocks
from tests.support.tools import CACHE, ROOT, cached, require

MAVEN = "mvn --quiet --batch-mode"
# The application for ioredis has its own directory, in which `connect-redis` is version 8.
NODE = """
npm install --silent --no-audit --no-fund --ignore-scripts
mkdir ioredis/node_modules
mv node_modules/connect-redis-8 ioredis/node_modules/connect-redis
cp app.mjs sessions.mjs ioredis
"""
GENERATED_EXPRESS = """
npx --yes express-generator@4.16.1 --no-view --force .
npm install --silent --no-audit --no-fund --ignore-scripts connect-redis@9.0.0 express-session@1.19.0 redis@6.4.0
sed -i '/express.static/r added.js' app.js
"""
EXPRESS_ROUTES = """
app.get("/login", (req, res, next) => logIn(req, res, next, "ann"));
app.get("/me", (req, res) => res.send(req.session.user));
"""
# What a project contains before its recipe is added.
DJANGO_CACHE = """
from os import environ
CACHES = {"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": environ["REDIS_URL"]}}
"""
FLASK_APP = """
from flask import Flask
app = Flask(__name__)
"""
PYTHON = """
python3 -m venv --without-pip .
python3 -m pip --python bin/python install -q --no-compile -r requirements.txt
bin/python -m django startproject shop .
"""
# Only the source distributions of Django and django-redis have their tests.
SUITES = """
python3 -m venv .
bin/pip install -q -r suites.txt
bin/pip download -q --no-deps --no-binary django,django-redis --dest sources -c suites.txt django django-redis
for archive in sources/*.tar.gz; do tar -xf "$archive" -C sources; done
"""


def recipe(section: str) -> list[str]:
    """The code blocks of a section of docs/redis.md."""
    return [block.text for block in blocks(ROOT, "docs/redis.md") if block.section == section]


def append(file: str, text: str) -> str:
    """A line of a build script that adds `text` to a new or existing file."""
    return f"mkdir -p {Path(file).parent}; printf %s {shlex.quote(text)} >>{file}\n"


def install(*names: str) -> Path:
    """Returns the directory that the commands of the applications call `{cache}`."""
    for name in names:
        match name:
            case "django" | "flask":
                (django,) = recipe("Django")
                (flask,) = recipe("Flask")
                script = PYTHON + append("shop/settings.py", DJANGO_CACHE + django) + append("flask_shop.py", FLASK_APP + flask)
                cached("sessions/python", script, "sessions/apps/python/requirements.txt")
            case "express" | "ioredis":
                require("npm")
                node_redis, sessions, _, ioredis = recipe("Express")
                script = append("session-client.mjs", node_redis) + append("sessions.mjs", sessions) + append("ioredis/session-client.mjs", ioredis)
                cached("sessions/node", script + NODE, "sessions/apps/node")
            case "generated-express":
                require("npm")
                node_redis, sessions, use, _ = recipe("Express")
                script = append("session-client.mjs", node_redis) + append("sessions.mjs", sessions) + append("added.js", use + EXPRESS_ROUTES)
                cached("sessions/generated-express", script + GENERATED_EXPRESS)
            case "spring":
                require("mvn", "javac")
                (configuration,) = recipe("Spring")
                script = append("src/main/java/app/SessionConfiguration.java", f"package app;\n{configuration}")
                cached("sessions/spring", f"{script}{MAVEN} package", "sessions/apps/spring")
            case "java":
                require("mvn", "javac")
                cached("sessions/java", f"{MAVEN} dependency:copy-dependencies -DoutputDirectory=lib; javac -cp 'lib/*' Sentinel.java", "sessions/apps/java")
            case "scs":
                (sessions,) = recipe("Go")
                script = append("sessions.go", f"package main\n{sessions}")
                cached("sessions/go", f"{script}go build -o app .; go build -o sentinel/sentinel ./sentinel", "sessions/apps/go")
            case "php":
                require("php-cli", "php-redis")
                settings, function = recipe("PHP")
                # Each instance has its own address.
                settings = settings.replace("tcp://localhost:7702?database=0", "${SAVE_PATH}")
                script = "cp /usr/lib/php/*/php.ini-production php.ini\n" + append("php.ini", settings) + append("sessions.php", f"<?php\n{function}")
                cached("sessions/php", script, "sessions/apps/php/plain.php")
            case "laravel":
                require("php-cli", "php-redis", "php-laravel-framework")
                connection, variables = recipe("Laravel")
                script = append("connection.php", f"<?php return [\n{connection}];") + append(".env", variables)
                cached("sessions/laravel", script, "sessions/apps/php/laravel.php")
            case "rails":
                require("ruby-railties", "ruby-redis", "ruby-webrick", "ruby-activejob", "ruby-sidekiq")
                (initializer,) = recipe("Rails")
                cached("sessions/rails", append("config/initializers/session_store.rb", initializer), "sessions/apps/ruby")
            case "suites":
                cached("sessions/suites", SUITES, "sessions/suites.txt")
    return CACHE / "sessions"
