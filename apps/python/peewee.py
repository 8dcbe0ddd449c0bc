# packages: peewee==4.5.4
"""Four threads take orders, with savepoints and full-text search. Then the schema changes."""

import datetime

import peewee as pw
from playhouse.migrate import SqliteMigrator, migrate
from playhouse.sqlite_ext import FTS5Model, JSONField, SearchField

from _scenario import digest, in_threads, report, scaled, steps

ORDERS = scaled(300)
db = pw.SqliteDatabase("app.db", pragmas={"journal_mode": "wal", "foreign_keys": 1})


class Customer(db.Model):
    name = pw.CharField(unique=True)
    spent = pw.IntegerField(default=0)


class Order(db.Model):
    customer = pw.ForeignKeyField(Customer, backref="orders", on_delete="CASCADE")
    placed = pw.DateTimeField(index=True)
    amount = pw.IntegerField()
    details = JSONField()


class Note(FTS5Model):
    text = SearchField()

    class Meta:
        database = db


def take_orders(worker):
    duplicates = 0
    for n in steps(ORDERS):
        with db.connection_context(), db.atomic("IMMEDIATE"):
            customer, _ = Customer.get_or_create(name=f"customer {n % 7}")
            placed = datetime.datetime(2020 + n % 4, 1 + worker, 1 + n % 28)
            Order.create(customer=customer, placed=placed, amount=n, details={"gift": n % 3})
            Note.create(text=f"order {n} is {'urgent' if n % 2 else 'normal'}")
            customer.spent += n
            customer.save()
            try:
                with db.atomic():
                    Customer.create(name=customer.name)
            except pw.IntegrityError:
                duplicates += 1
    return duplicates


db.create_tables([Customer, Order, Note])
duplicates = in_threads(take_orders, 4)
# `.year` calls a Python function that peewee registers.
deleted = Order.delete().where(Order.placed.year == 2020).execute()
Customer.delete().where(Customer.name == "customer 1").execute()
with db.atomic():
    migrate(SqliteMigrator(db).add_column("order", "state", pw.CharField(default="new")))
report(
    duplicates=duplicates,
    deleted=deleted,
    spent={customer.name: customer.spent for customer in Customer},
    orders=digest(Order.select(Customer.name, Order.placed, Order.details).join(Customer).tuples()),
    gifts=Order.select().where(Order.details["gift"] == 2).count(),
    urgent=digest(note.text for note in Note.search("urgent")),
    columns=[column.name for column in db.get_columns("order")],
    tables=db.get_tables(),
)
