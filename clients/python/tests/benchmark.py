"""The Python side of tests/benchmarks/features/python.ts.

Each line of the input orders one turn of one client. The answer is how often it did the work.
"""

import functools
import json
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

import django
import psycopg
from django.conf import settings
from django.core.management import call_command
from django.test import Client
from django.urls import path

import dustdb

urlpatterns = []


def statement(connection, work, is_transaction):
    """Returns a function that runs it. Rows are inserted as Python programs do, by executemany."""
    is_postgres = isinstance(connection, psycopg.Connection)
    many, cursor = work.get("many"), connection.cursor()
    sql = (many or work)["sql"].replace("?", "%s" if is_postgres else "?")

    def run():
        if is_transaction:
            cursor.execute("BEGIN" if is_postgres else "BEGIN IMMEDIATE")
        if many:
            cursor.executemany(sql, many["rows"])
        else:
            cursor.execute(sql, work["args"])
        count = len(cursor.fetchall()) if cursor.description else cursor.rowcount
        assert count == work["rowCount"], count
        if is_transaction:
            cursor.execute("COMMIT")

    return run


class Router:
    alias = "dustdb"

    def db_for_read(self, *_, **__):
        return Router.alias

    db_for_write = db_for_read


def set_up_django(dust_url, postgres_url):
    other = urlsplit(postgres_url)
    login = {"HOST": other.hostname, "PORT": other.port, "USER": other.username, "NAME": "postgres"}
    dust = {"ENGINE": "dustdb.django", "HOST": dust_url}
    settings.configure(
        DATABASES={
            "default": dust,
            "dustdb": dust,
            "psycopg": {"ENGINE": "django.db.backends.postgresql", **login},
        },
        DATABASE_ROUTERS=[Router()],
        INSTALLED_APPS=[
            f"django.contrib.{app}" for app in ("admin", "auth", "contenttypes", "sessions")
        ],
        MIDDLEWARE=[
            "django.contrib.sessions.middleware.SessionMiddleware",
            "django.contrib.auth.middleware.AuthenticationMiddleware",
        ],
        TEMPLATES=[
            {"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}
        ],
        ALLOWED_HOSTS=["testserver"],
        ROOT_URLCONF=__name__,
        SECRET_KEY="benchmark",
        STATIC_URL="/static/",
    )
    django.setup()
    from django.contrib import admin

    urlpatterns.append(path("admin/", admin.site.urls))


@functools.cache
def admin_page(alias):
    from django.contrib.auth.models import User

    Router.alias, client = alias, Client()
    call_command("migrate", database=alias, verbosity=0)
    User.objects.bulk_create(User(username=f"user{at}") for at in range(20))
    client.force_login(User.objects.create_superuser("boss"))

    def visit():
        Router.alias = alias
        assert b"user19" in client.get("/admin/auth/user/").content

    return visit


def main(dust_url, postgres_url, works_path):
    set_up_django(dust_url, postgres_url)
    works = json.loads(
        Path(works_path).read_bytes(),
        object_hook=lambda each: bytes.fromhex(each["hex"]) if "hex" in each else each,
    )
    connections = {
        "dustdb": dustdb.connect(dust_url, isolation_level=None),
        "psycopg": psycopg.connect(postgres_url, autocommit=True),
    }
    for order in map(json.loads, sys.stdin):
        client = order["client"]
        if "work" in order:
            run = statement(connections[client], works[order["work"]], order["isTransaction"])
        else:
            run = admin_page(client)
        count, end = 0, time.perf_counter() + order["durationMs"] / 1000
        while count == 0 or time.perf_counter() < end:
            run()
            count += 1
        print(count, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
