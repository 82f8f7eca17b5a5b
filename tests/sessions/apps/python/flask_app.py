"""Flask with Flask-Session. install.py writes `flask_shop`, which is a new application and the recipe."""

import os

import redis
from cachelib import RedisCache
from flask import abort, request, session
from flask_shop import app

app.config.from_prefixed_env()
other_server = redis.from_url(os.environ["REDIS_URL"])
cache = RedisCache(other_server)


@app.before_request
def guard():
    if request.endpoint not in ("form", "login") and "user" not in session:
        abort(401)


@app.get("/form")
def form():
    session["note"] = "none"
    return ""


@app.get("/login")
def login():
    app.session_interface.regenerate(session)
    session["user"] = request.args["user"]
    return ""


@app.get("/me")
def me():
    return f"{session['user']} {session.get('note')}"


@app.get("/note")
def note():
    session["note"] = request.args["text"]
    return ""


@app.get("/logout")
def logout():
    session.clear()
    return ""


@app.get("/work")
def work():
    cache.set("price", 5)
    other_server.rpush("jobs", "mail")
    return ""


@app.get("/clear")
def clear():
    cache.clear()
    return ""


app.run("127.0.0.1", int(os.environ["PORT"]))
