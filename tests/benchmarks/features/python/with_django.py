"""Django's ORM with our engine, beside its own for SQLite."""

# Django has no types.
# mypy: disable-error-code="import-untyped, misc"

import django
from django.conf import settings
from django.db import connections, models
from django.db.transaction import atomic
from protocol import FOLDER, Keys, serve
from workload import AUTHORS, BODY

# Django's manual recommends this mode against "database is locked".
OPTIONS = {"transaction_mode": "IMMEDIATE"}
PLAIN = {"ENGINE": "django.db.backends.sqlite3", "NAME": FOLDER / "plain.db", "OPTIONS": OPTIONS}
REPLICATED = {"ENGINE": "quorumlite.django", "NAME": FOLDER / "node", "OPTIONS": OPTIONS}
settings.configure(DATABASES={"default": PLAIN, "replicated": REPLICATED})
django.setup()


class Item(models.Model):
    author = models.IntegerField()
    title = models.TextField()
    price = models.FloatField()

    class Meta:
        app_label, db_table = "shop", "item"


class Note(models.Model):
    author = models.IntegerField()
    body = models.TextField()

    class Meta:
        app_label, db_table = "shop", "note"


class Orm:
    def __init__(self, alias: str) -> None:
        self.alias = alias
        self.items, self.notes = Item.objects.using(alias), Note.objects.using(alias)

    def point_read(self, keys: Keys) -> int:
        return sum(self.items.get(id=key).id for key in keys)

    def join(self, keys: Keys) -> int:
        return sum(item.id for key in keys for item in self.items.filter(author=key % AUTHORS + 1))

    def write(self, keys: Keys) -> int:
        return sum(self.notes.create(author=key, body=BODY).id for key in keys)

    def immediate_read(self, keys: Keys) -> int:
        check = 0
        for key in keys:
            with atomic(self.alias):
                check += self.items.get(id=key).id
        return check

    def transaction(self, keys: Keys) -> int:
        check = 0
        for key in keys:
            with atomic(self.alias):
                check += self.items.get(id=key).id
                check += self.notes.create(author=key, body=BODY).id
        return check


FEATURES = "point_read", "join", "write", "transaction", "immediate_read"
serve(FEATURES, sqlite=Orm("default"), quorumlite=Orm("replicated"))
connections.close_all()
