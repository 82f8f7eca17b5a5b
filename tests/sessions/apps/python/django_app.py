"""Django, with its own cache for Redis."""

import os

from django.conf import settings
from django.core.management import execute_from_command_line
from django.http import HttpResponse
from django.urls import path

url = os.environ["REDIS_URL"]

CACHES = {"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}}
CACHES["sessions"] = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": url}
# The failover test passes the retry options of docs/redis.md.
exec(os.environ.get("MORE_SETTINGS", ""))  # noqa: S102
SESSION_ENGINE = "django.contrib.sessions.backends.cache"
SESSION_CACHE_ALIAS = "sessions"
# Without it, sessions of Django do not slide.
SESSION_SAVE_EVERY_REQUEST = True
MIDDLEWARE = ["django.contrib.sessions.middleware.SessionMiddleware"]
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = __name__
SECRET_KEY = "for tests"
LOGGING = {"version": 1, "handlers": {"all": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["all"]}}


def logged_in(view):
    return lambda request: view(request) if "user" in request.session else HttpResponse(status=401)


def form(request):
    request.session["note"] = "none"
    return HttpResponse()


def login(request):
    request.session.cycle_key()
    request.session["user"] = request.GET["user"]
    return HttpResponse()


@logged_in
def me(request):
    return HttpResponse(f"{request.session['user']} {request.session.get('note')}")


@logged_in
def note(request):
    request.session["note"] = request.GET["text"]
    return HttpResponse()


@logged_in
def logout(request):
    request.session.flush()
    return HttpResponse()


urlpatterns = [path("form", form), path("login", login), path("me", me), path("note", note), path("logout", logout)]
settings.configure(**{name: value for name, value in globals().items() if name.isupper()})
execute_from_command_line([__file__, "runserver", "--noreload", f"127.0.0.1:{os.environ['PORT']}"])
