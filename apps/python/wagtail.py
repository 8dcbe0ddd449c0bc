# packages: wagtail==8.1.1 django==6.1.4
# database: db.sqlite3
"""A project from `wagtail start` is migrated. Three editors then publish pages in its admin."""

import os
import subprocess
import sys

import django
from django.apps import apps
from django.core.management import call_command
from django.test import Client

from _scenario import digest, in_threads, report, scaled, steps

PAGES = scaled(30)

subprocess.run(["wagtail", "start", "news", "."], check=True)
# Django's advice for concurrent writers on SQLite.
with open("news/settings/base.py", "a") as settings:
    settings.write(
        'DATABASES["default"]["OPTIONS"] = dict(transaction_mode="IMMEDIATE", timeout=30)'
    )
subprocess.run([sys.executable, "manage.py", "migrate", "--verbosity=0"], check=True)
sys.path.append(os.getcwd())
os.environ["DJANGO_SETTINGS_MODULE"] = "news.settings.dev"
django.setup()
HomePage, User = apps.get_model("home.HomePage"), apps.get_model("auth.User")
home = HomePage.objects.get()
sections = [home.add_child(instance=HomePage(title=f"Section {n}")) for n in range(3)]


def edit(editor):
    client = Client()
    client.force_login(User.objects.create_superuser(f"editor-{editor}"))
    section = sections[editor]

    def submit(path, **form):
        response = client.post(f"/admin/pages/{path}/", form | {"action-publish": "1"})
        assert response.status_code == 302, response

    for n in steps(PAGES):
        slug = f"story-{n}"
        submit(f"add/home/homepage/{section.id}", title="Untitled", slug=slug)
        page = HomePage.objects.child_of(section).get(slug=slug)
        title = f"{'Weather' if n % 2 else 'Football'} report {n}"
        submit(f"{page.id}/edit", title=title, slug=slug)
        assert title in client.get(page.url).text
        assert client.get(f"/admin/pages/{section.id}/").status_code == 200
        if n % 4 == 2:
            submit(f"{page.id}/delete")
    assert client.get("/admin/").status_code == 200
    assert "Weather report" in client.get("/search/?query=weather").text


in_threads(edit, 3)
found = digest(page.url_path for page in HomePage.objects.live().search("weather"))
call_command("update_index", verbosity=0)
report(
    pages=digest((p.url_path, p.title, p.revisions.count()) for p in HomePage.objects.live()),
    found=found,
    completed=digest(page.url_path for page in HomePage.objects.autocomplete("foot")),
    tree_problems=apps.get_model("wagtailcore.Page").find_problems(),
)
