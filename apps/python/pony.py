# packages: pony==0.7.20
"""Four threads lend books with Pony ORM, whose queries call its Python functions."""

import datetime
import os
from decimal import Decimal

from pony import orm

from _scenario import digest, in_threads, report, scaled, steps

LOANS = scaled(300)
db = orm.Database()


class Book(db.Entity):
    title = orm.Required(str, unique=True)
    fees = orm.Required(Decimal, default=0)
    shelves = orm.Required(orm.IntArray)
    loans = orm.Set("Loan")


class Loan(db.Entity):
    book = orm.Required(Book)
    reader = orm.Required(str)
    due = orm.Required(datetime.date)
    details = orm.Required(orm.Json)


def lend(worker):
    for n in steps(LOANS):
        with orm.db_session:
            book = Book.get_for_update(title=f"Étude {n % 5}")
            book.fees += Decimal("0.25")
            due = datetime.date(2025, 1, 1) + datetime.timedelta(n)
            Loan(book=book, reader=f"Émile {worker}", due=due, details={"tags": [f"t{n % 3}"]})
            if n % 10 == 3:
                orm.flush()
                orm.rollback()


db.bind("sqlite", os.path.abspath("app.db"), create_db=True)
db.generate_mapping(create_tables=True)
with orm.db_session:
    for n in range(5):
        Book(title=f"Étude {n}", shelves=[n, n + 1])
in_threads(lend, 4)
with orm.db_session:
    deleted = Loan.select(lambda loan: loan.reader.lower() == "émile 0").delete(bulk=True)
    Book.get(title="Étude 4").delete()
with orm.db_session:
    report(
        deleted=deleted,
        books=digest(orm.select((b.title, b.fees, orm.count(b.loans)) for b in Book)),
        shelved=digest(orm.select(b.title for b in Book if 2 in b.shelves)),
        tagged=digest(orm.select((x.reader, x.due) for x in Loan if "t1" in x.details["tags"])),
        case_sensitive=[orm.count(b for b in Book if word in b.title) for word in ("tude", "TUDE")],
    )
