"""SQLAlchemy's ORM with our dialect, beside its own for SQLite."""

from contextlib import closing

from protocol import FOLDER, Keys, serve
from sqlalchemy import create_engine, select
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from workload import AUTHORS, BODY


class Base(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)


class Item(Base):
    __tablename__ = "item"
    author: Mapped[int]
    title: Mapped[str]
    price: Mapped[float]


class Note(Base):
    __tablename__ = "note"
    author: Mapped[int]
    body: Mapped[str]


class Orm:
    """Each operation has its own session, as a request has."""

    def __init__(self, url: str) -> None:
        self.engine = create_engine(url)

    def close(self) -> None:
        self.engine.dispose()

    def point_read(self, keys: Keys) -> int:
        check = 0
        for key in keys:
            with Session(self.engine) as session:
                check += session.get_one(Item, key).id
        return check

    def join(self, keys: Keys) -> int:
        check = 0
        for key in keys:
            with Session(self.engine) as session:
                items = session.scalars(select(Item).filter_by(author=key % AUTHORS + 1))
                check += sum(item.id for item in items)
        return check

    def write(self, keys: Keys) -> int:
        check = 0
        for key in keys:
            with Session(self.engine) as session, session.begin():
                session.add(note := Note(author=key, body=BODY))
                session.flush()
                check += note.id
        return check

    def transaction(self, keys: Keys) -> int:
        check = 0
        for key in keys:
            with Session(self.engine) as session, session.begin():
                check += session.get_one(Item, key).id
                session.add(Note(author=key, body=BODY))
        return check


with (
    closing(Orm(f"sqlite:///{FOLDER}/plain.db")) as plain,
    closing(Orm(f"sqlite+quorumlite:///{FOLDER}/node")) as replicated,
):
    serve(["point_read", "join", "write", "transaction"], sqlite=plain, quorumlite=replicated)
