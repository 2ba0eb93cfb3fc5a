"""Wagtail under gunicorn, on three nodes with TLS. It takes minutes, so it runs only by name."""

import contextlib
import itertools
import os
import random
import shutil
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from nodes import PASSWORD, Cluster, dust, eventually
from playwright.sync_api import expect, sync_playwright

SETTINGS = """
from .base import *
DATABASES = {{"default": {database!r}}}
SECRET_KEY = "for tests"
ALLOWED_HOSTS = ["127.0.0.1"]
MIDDLEWARE.insert(1, "whitenoise.middleware.WhiteNoiseMiddleware")
WAGTAIL_AUTOSAVE_INTERVAL = 0
WAGTAIL_ENABLE_UPDATE_CHECK = False
WAGTAIL_GRAVATAR_PROVIDER_URL = None
LOGGING = {{
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {{"stderr": {{"class": "logging.StreamHandler"}}}},
    "root": {{"handlers": ["stderr"]}},
}}
"""

MODELS = """
from modelcluster.fields import ParentalKey
from wagtail.contrib.forms.models import AbstractForm, AbstractFormField

class FormPage(AbstractForm):
    template = landing_page_template = "form.html"

class FormField(AbstractFormField):
    page = ParentalKey(FormPage, related_name="form_fields")
"""

CONTENT = """
from django.contrib.auth.models import User
from home.models import FormField, FormPage, HomePage
User.objects.create_superuser("editor", password="secret")
fields = [FormField(label="word", field_type="singleline")]
HomePage.objects.get().add_child(instance=FormPage(title="Contact", form_fields=fields))
"""

HOME = 3
# Chromium would otherwise contact hosts outside this machine.
QUIET = ["--disable-quic", "--disable-background-networking", "--disable-component-update"]


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, 3, is_secure=True) as started:
        url, ca = started.leader().url, started.ca
        credentials = ("app", PASSWORD.encode())
        created = requests.post(
            f"{url}/v1/namespaces/cms/create", "{}", auth=credentials, verify=ca
        )
        created.raise_for_status()
        yield started


@pytest.fixture
def python(cluster, tmp_path):
    """Makes Wagtail's own starter site, with a contact form. Returns a runner in its folder."""
    folder = tmp_path / "cms"
    subprocess.run([shutil.which("wagtail"), "start", "cms"], cwd=tmp_path, check=True)
    database = {
        "ENGINE": "dustdb.django",
        "HOST": ",".join(cluster.urls),
        "NAME": "cms",
        "USER": "app",
        "PASSWORD": PASSWORD,
        "OPTIONS": {"ca": str(cluster.ca)},
    }
    (folder / "cms/settings/local.py").write_text(SETTINGS.format(database=database))
    (folder / "home/templates/form.html").write_text("{% csrf_token %}{{ form_submission.id }}")
    with (folder / "home/models.py").open("a") as file:
        file.write(MODELS)
    environment = {**os.environ, "DJANGO_SETTINGS_MODULE": "cms.settings.production"}

    def start(*args, **options):
        return subprocess.Popen([sys.executable, *args], cwd=folder, env=environment, **options)

    for command in ("makemigrations", "migrate", "collectstatic"):
        assert start("manage.py", command, "--no-input", "-v0").wait() == 0
    assert start("manage.py", "shell", "-v0", "-c", CONTENT).wait() == 0
    return start


@pytest.fixture
def site(python, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        flags = ["--workers=2", "--threads=3", "--preload", "--no-control-socket"]
        flags.append(f"--bind=fd://{listener.fileno()}")
        with (tmp_path / "gunicorn.log").open("w") as log:
            server = python(
                "-m", "gunicorn", *flags, "cms.wsgi", pass_fds=[listener.fileno()], stderr=log
            )
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    with server:
        yield url
        server.terminate()


@pytest.fixture
def browser(site):
    """A page on which the editor has signed in."""
    with sync_playwright() as playwright:
        chromium = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=QUIET)
        page = chromium.new_page(base_url=site)
        page.set_default_timeout(60_000)
        expect.set_options(timeout=60_000)
        page.goto("/admin/")
        page.fill("#id_username", "editor")
        page.fill("#id_password", "secret")
        page.get_by_role("button", name="Sign in").click()
        page.wait_for_url("/admin/")
        yield page
        chromium.close()


def publish_and_find(browser, title, query):
    browser.goto(f"/admin/pages/add/home/homepage/{HOME}/")
    browser.fill("#id_title", title)
    # Wagtail's script derives the slug from the title only after a delay.
    browser.get_by_role("tab", name="Promote").click()
    browser.fill("#id_slug", query)
    browser.get_by_role("button", name="More actions").click()
    browser.get_by_role("button", name="Publish").click()
    expect(browser.get_by_text(f"Page '{title}' created and published.")).to_be_visible()
    browser.goto(f"/admin/pages/search/?q={query}")
    expect(browser.locator("td.title")).to_have_text([title])
    browser.goto("/search/")
    browser.fill("[name=query]", query)
    browser.get_by_role("button", name="Search").click()
    expect(browser.locator("h4 a")).to_have_text([title])
    browser.locator("h4 a").click()
    expect(browser).to_have_title(title)


class Load:
    """An editor publishes, and visitors send a form and search. Each word is sent once."""

    def __init__(self, site, cookies):
        self.site, self.cookies, self.stop = site, cookies, threading.Event()
        self.words = (f"word{number}x" for number in itertools.count())
        self.lock = threading.Lock()
        self.seconds = {}
        self.acknowledged = {"pages": [], "forms": []}
        self.failed = {"pages": [], "forms": []}

    def post(self, kind, path, status, fields):
        while not self.stop.wait(0.02):
            with self.lock:
                word = next(self.words)
            form = {"csrfmiddlewaretoken": self.cookies["csrftoken"], **fields(word)}
            response = requests.post(
                self.site + path, form, cookies=self.cookies, allow_redirects=False, timeout=120
            )
            self.seconds[kind] = response.elapsed.total_seconds()
            assert response.status_code in (status, 500)
            assert "login" not in response.headers.get("location", "")
            outcome = self.acknowledged if response.status_code == status else self.failed
            outcome[kind].append(word)

    def publish(self):
        rest = {"action-publish": 1, "comments-TOTAL_FORMS": 0, "comments-INITIAL_FORMS": 0}
        path = f"/admin/pages/add/home/homepage/{HOME}/"
        self.post("pages", path, 302, lambda word: {"title": word, "slug": word, **rest})

    def submit(self):
        self.post("forms", "/contact/", 200, lambda word: {"word": word})

    def search(self):
        """A reader sees no error, and the last published page."""
        while not self.stop.wait(0.1):
            for word in self.acknowledged["pages"][-1:]:
                found = requests.get(f"{self.site}/search/", {"query": word}, timeout=120)
                assert (found.status_code, found.text.count(f">{word}</a>")) == (200, 1)

    def await_progress(self, clients):
        goals = {kind: len(words) + 2 for kind, words in self.acknowledged.items()}

        def has_progressed():
            for client in filter(lambda each: each.done(), clients):
                client.result()
            return all(len(self.acknowledged[kind]) >= goal for kind, goal in goals.items())

        eventually(has_progressed, "writes")


def test_wagtail_loses_no_write_while_leaders_are_killed(cluster, site, browser, tmp_path):
    publish_and_find(browser, "Crème brûlée", "brûlée")
    load = Load(site, {each["name"]: each["value"] for each in browser.context.cookies()})
    with ThreadPoolExecutor(4) as pool:
        clients = list(map(pool.submit, [load.publish, load.submit, load.submit, load.search]))
        try:
            for _ in range(int(os.environ.get("TEST_KILLS", 10))):
                load.await_progress(clients)
                # Otherwise, each kill would meet the next page at its start.
                time.sleep(random.uniform(0, load.seconds["pages"]))
                with cluster.leader().killed():
                    load.await_progress(clients)
        finally:
            load.stop.set()
    for client in clients:
        client.result()
    publish_and_find(browser, "After the storm", "storm")

    settings = {"DUST_HOST": cluster.leader().url, "DUST_USER": f"app:{PASSWORD}"}
    dust("backup", "--db=cms", f"--ca-cert={cluster.ca}", tmp_path / "cms.db", **settings)
    with contextlib.closing(sqlite3.connect(tmp_path / "cms.db")) as backup:
        assert backup.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        assert backup.execute("PRAGMA foreign_key_check").fetchall() == []
        for kind, sql in {
            "pages": "SELECT slug, live_revision_id > 0 FROM wagtailcore_page WHERE slug LIKE 'w%'",
            "forms": "SELECT form_data ->> 'word', 1 FROM wagtailforms_formsubmission",
        }.items():
            rows = backup.execute(sql).fetchall()
            acknowledged, failed = load.acknowledged[kind], load.failed[kind]
            print(f"{len(rows)} {kind}: {len(acknowledged)} acknowledged, {len(failed)} failed")
            assert len(rows) == len(dict(rows))
            assert {(word, 1) for word in acknowledged} <= set(rows)
            assert set(dict(rows)) <= {*acknowledged, *failed}
