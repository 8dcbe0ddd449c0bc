"""A project from `startproject`."""

import subprocess
import sys
from pathlib import Path

import pytest
from skips import import_or_skip

import_or_skip("django")

MODELS = """
from django.db import models

class Item(models.Model):
    id = models.BigAutoField(primary_key=True)
    flags = models.IntegerField()
    note = models.TextField(default="")
    uid = models.UUIDField(db_default=models.functions.UUID4(), unique=True)
"""

TESTS = """
from django.contrib.auth.models import User
from django.db import models
from django.test import TestCase
from .models import Item

class Tests(TestCase):
    def test_admin(self):
        self.client.force_login(User.objects.create_superuser("ann"))
        self.assertContains(self.client.get("/admin/auth/user/"), "ann")

class OtherTests(TestCase):
    def test_added_functions(self):
        assert User.objects.raw("SELECT uuid7() AS id")[0].id[14] == "7"

    def test_functions(self):
        items = [Item.objects.create(flags=flags, note="a") for flags in (3, 6)]
        def aggregate(function):
            return Item.objects.aggregate(x=function)["x"]
        assert aggregate(models.AnyValue("note")) == "a"
        assert aggregate(models.StringAgg("flags", models.Value(","))) == "3,6"
        bits = [aggregate(f("flags")) for f in (models.BitAnd, models.BitOr, models.BitXor)]
        assert bits == [2, 7, 5]
        assert [item.uid.version for item in items] == [4, 4]

    def test_bulk_operations(self):
        items = Item.objects.bulk_create(Item(flags=0) for _ in range(1200))
        for item in items:
            item.flags = 1
        assert Item.objects.bulk_update(items, ["flags"]) == 1200
"""


@pytest.mark.slow
def test_a_new_project_migrates_and_passes_its_tests(tmp_path: Path) -> None:
    def run(*arguments: str) -> str:
        command = [sys.executable, *arguments]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    run("-m", "django", "startproject", "project", ".")
    run("-m", "django", "startapp", "shop")
    with (tmp_path / "project" / "settings.py").open("a") as settings:
        settings.write('DATABASES["default"] = {"ENGINE": "quorumlite.django", "NAME": "data"}\n')
        settings.write('INSTALLED_APPS += ["shop"]\n')
    (tmp_path / "shop" / "models.py").write_text(MODELS)
    (tmp_path / "shop" / "tests.py").write_text(TESTS)
    run("manage.py", "makemigrations")
    assert "shop.0001_initial... OK" in run("manage.py", "migrate")
    assert (tmp_path / "data" / "quorumlite.lock").exists()
    assert "Ran 4 tests" in run("manage.py", "test")
    assert "Ran 4 tests" in run("manage.py", "test", "--parallel=2")
