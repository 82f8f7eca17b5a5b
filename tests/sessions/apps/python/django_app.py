"""Django, with the settings of `startproject`. install.py adds a cache and the recipe to them."""

import os

import redis
from django.conf import settings
from django.core.cache import cache
from django.core.management import execute_from_command_line
from django.http import HttpResponse
from django.urls import path

os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings"
# Without it, sessions of Django do not slide.
settings.SESSION_SAVE_EVERY_REQUEST = True
settings.DEBUG = False
settings.DATABASES = {}
settings.ALLOWED_HOSTS = ["127.0.0.1"]
settings.ROOT_URLCONF = __name__
settings.LOGGING = {"version": 1, "handlers": {"all": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["all"]}}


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


def work(_request):
    cache.set("price", 5)
    redis.from_url(os.environ["REDIS_URL"]).rpush("jobs", "mail")
    return HttpResponse()


def clear(_request):
    cache.clear()
    return HttpResponse()


urlpatterns = [path("form", form), path("login", login), path("me", me), path("note", note), path("logout", logout), path("work", work), path("clear", clear)]
execute_from_command_line([__file__, "runserver", "--noreload", f"127.0.0.1:{os.environ['PORT']}"])
