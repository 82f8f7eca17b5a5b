"""Flask with Flask-Session."""

import os

import redis
from flask import Flask, abort, request, session
from flask_session import Session

url = os.environ["REDIS_URL"]

app = Flask(__name__)
app.config.update(SESSION_TYPE="redis", SESSION_REDIS=redis.from_url(url))
app.config.from_prefixed_env()
Session(app)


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


app.run("127.0.0.1", int(os.environ["PORT"]))
