"""Migrations with Alembic. Its own tests: `make python-suites`."""

import re
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import RunPython, check
from skips import import_or_skip

sqlalchemy = import_or_skip("sqlalchemy")
import_or_skip("alembic")

from alembic.migration import MigrationContext  # noqa: E402
from alembic.operations import Operations  # noqa: E402
from alembic.util import CommandError  # noqa: E402

GUIDE = Path(__file__).resolve().parents[2] / "docs/reference/python.md"

MODELS = """
from sqlalchemy import ForeignKey, String
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

class Base(DeclarativeBase):
    pass

class Person(Base):
    __tablename__ = "person"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(String(30))

class Pet(Base):
    __tablename__ = "pet"
    id: Mapped[int] = mapped_column(primary_key=True)
    owner: Mapped[int] = mapped_column(ForeignKey("person.id", ondelete="CASCADE"))
"""


@pytest.mark.parametrize("template", ["generic", "async"])
@pytest.mark.slow
def test_guide_examples(template: str, tmp_path: Path) -> None:
    def run(*arguments: str) -> None:
        done = subprocess.run(
            [sys.executable, *arguments],
            cwd=tmp_path,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stdout

    def alembic(*arguments: str) -> None:
        run("-m", "alembic", *arguments)

    (tmp_path / "models.py").write_text(MODELS)
    alembic("init", "--template", template, "migrations")
    from_within = follow_the_guide(tmp_path)
    alembic("revision", "--autogenerate", "-m", "first")
    alembic("upgrade", "head")
    with quorumlite.open(tmp_path / "data" / "app") as node:
        node.execute("INSERT INTO person VALUES (1, 'ann')")
        node.execute("INSERT INTO pet VALUES (1, 1)")
    (tmp_path / "models.py").write_text(MODELS.replace("String(30)", "String(40)"))
    # SQLite cannot alter a column, so the referenced table is rebuilt.
    alembic("revision", "--autogenerate", "-m", "second")
    run("-c", f"import quorumlite\nnode = quorumlite.open('data/app')\n{from_within}\nnode.close()")
    alembic("check")
    with quorumlite.open(tmp_path / "data" / "app") as node:
        (pet,) = node.query("SELECT sql FROM pet, sqlite_schema WHERE name = 'person'")
        assert "VARCHAR(40)" in pet["sql"]
    alembic("downgrade", "base")
    with quorumlite.open(tmp_path / "data" / "app") as node:
        tables = node.query("SELECT name FROM sqlite_schema WHERE type = 'table'")
        assert [name for (name,) in tables] == ["alembic_version"]


def follow_the_guide(directory: Path) -> str:
    """Write into both files what the guide says; give what an application does."""
    chapter = GUIDE.read_text("utf-8").partition("## Alembic")[2].partition("\n## ")[0]
    blocks = re.findall(r"^```(?:ini|python).*?\n(.*?)\n```$", chapter, re.M | re.S)
    url, metadata, batch, from_within = blocks
    for name, old, new in (
        ("alembic.ini", r"^sqlalchemy\.url = .*$", url),
        ("migrations/env.py", r"^target_metadata = None$", metadata),
        ("migrations/env.py", r"context\.configure\(\s*connection=[^)]*\)", batch),
    ):
        text, count = re.subn(old, new, (directory / name).read_text(), flags=re.M)
        assert count == 1, name
        (directory / name).write_text(text)
    return str(from_within)


@pytest.fixture
def connect(tmp_path: Path) -> Iterator[Callable[[], Any]]:
    """Connections to one database, in which pets refer to persons."""
    engine = sqlalchemy.create_engine(f"sqlite+quorumlite:///{tmp_path}/app")
    sqlalchemy.event.listen(engine, "connect", lambda db, _: db.execute("PRAGMA foreign_keys = ON"))
    with engine.begin() as connection:
        for sql in (
            "CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT)",
            "CREATE TABLE pet(owner INTEGER REFERENCES person ON DELETE CASCADE)",
            "INSERT INTO person VALUES (1, 'ann')",
            "INSERT INTO pet VALUES (1)",
        ):
            connection.exec_driver_sql(sql)
    yield engine.connect
    engine.dispose()


def migrate(connection: Any, migration: Callable[[Operations], object], **options: Any) -> None:
    """Run one migration as `alembic upgrade` does it."""
    context = MigrationContext.configure(connection, opts=options)
    with context.begin_transaction():
        context.impl.start_migrations()
        migration(Operations(context))


def rename(operations: Operations) -> None:
    """Rebuild a table that other tables reference."""
    with operations.batch_alter_table("person", recreate="always") as batch:
        batch.alter_column("name", new_column_name="called")


@pytest.mark.parametrize("transactional", [True, False])
def test_foreign_keys_are_off_only_during_a_migration(
    transactional: bool, connect: Callable[[], Any]
) -> None:
    with connect() as connection:
        migrate(connection, rename, transactional_ddl=transactional)
        connection.commit()
        assert connection.exec_driver_sql("SELECT called FROM person, pet").all() == [("ann",)]
        assert connection.exec_driver_sql("PRAGMA foreign_keys").scalar() == 1


AUDIT = (
    "CREATE TABLE audit(name TEXT)",
    "CREATE TRIGGER audited AFTER UPDATE OF name ON Person "
    "BEGIN INSERT INTO audit(name) VALUES (old.name || ':name'); END",
    "CREATE UNIQUE INDEX one_name ON person(lower(name))",
)


@pytest.mark.filterwarnings("ignore:Skipped unsupported reflection")
@pytest.mark.parametrize("transactional", [True, False])
def test_a_rebuild_keeps_triggers_and_indexes_on_expressions(transactional, connect):
    def swap(operations):
        operations.add_column("person", sqlalchemy.Column("other", sqlalchemy.Text))
        with operations.batch_alter_table("person") as batch:
            batch.alter_column("called", new_column_name="other")
            batch.alter_column("other", new_column_name="called")

    with connect() as connection:
        for sql in AUDIT:
            connection.exec_driver_sql(sql)
        for migration, column, name in (rename, "called", "Bob"), (swap, "other", "Cy"):
            connection.commit()
            migrate(connection, migration, transactional_ddl=transactional)
            connection.exec_driver_sql(f"UPDATE person SET {column} = ?", (name,))
        audited = connection.exec_driver_sql("SELECT name FROM audit").scalars().all()
        assert audited == ["ann:name", "Bob:name"]
        with pytest.raises(sqlalchemy.exc.IntegrityError, match="one_name"):
            connection.exec_driver_sql("INSERT INTO person(other) VALUES ('CY')")


@pytest.mark.filterwarnings("ignore:Skipped unsupported reflection")
def test_a_column_that_a_trigger_uses_is_not_dropped(connect):
    def drop(operations):
        with operations.batch_alter_table("person") as batch:
            batch.drop_column("name")

    with connect() as connection:
        for sql in AUDIT:
            connection.exec_driver_sql(sql)
        connection.commit()
        with pytest.raises(CommandError, match="the trigger audited uses a column"):
            migrate(connection, drop)
        connection.exec_driver_sql("UPDATE person SET name = 'bob'")
        assert connection.exec_driver_sql("SELECT * FROM audit").all() == [("ann:name",)]


def test_a_rebuild_that_would_delete_rows_is_refused(connect: Callable[[], Any]) -> None:
    with connect() as connection:
        connection.exec_driver_sql("INSERT INTO person VALUES (2, 'bob')")
        with pytest.raises(CommandError, match="could delete rows of pet"):
            migrate(connection, rename)
        assert connection.exec_driver_sql("SELECT * FROM pet").all() == [(1,)]


def test_after_an_error_nothing_is_migrated(connect: Callable[[], Any]) -> None:
    def fail(operations: Operations) -> None:
        rename(operations)
        operations.execute("INSERT INTO nowhere VALUES (1)")

    def leave_orphans(operations: Operations) -> None:
        rename(operations)
        operations.execute("DELETE FROM person")

    with connect() as connection:
        with pytest.raises(sqlalchemy.exc.OperationalError, match="nowhere"):
            migrate(connection, fail)
        with pytest.raises(CommandError, match="rows of pet would refer to rows that person"):
            migrate(connection, leave_orphans)
        assert connection.exec_driver_sql("SELECT name FROM person, pet").all() == [("ann",)]
        assert connection.exec_driver_sql("PRAGMA foreign_keys").scalar() == 1


def test_concurrent_runs_migrate_once(connect: Callable[[], Any]) -> None:
    def add(operations: Operations) -> None:
        operations.execute("UPDATE person SET name = name || '!'")

    def add_after_another(operations: Operations) -> None:
        assert operations.get_bind().exec_driver_sql("SELECT name FROM person").all()
        with connect() as other:
            other.connection.execute("PRAGMA busy_timeout = 10")
            with pytest.raises(sqlalchemy.exc.OperationalError, match="database is locked"):
                migrate(other, add)
            assert other.exec_driver_sql("PRAGMA foreign_keys").scalar() == 1
        add(operations)

    with connect() as connection:
        migrate(connection, add_after_another)
        assert connection.exec_driver_sql("SELECT name FROM person").all() == [("ann!",)]


def test_it_can_be_imported_before_alembic(run_python: RunPython) -> None:
    script = """
        import quorumlite.alembic, alembic.ddl.impl
        print(alembic.ddl.impl._impls["sqlite"].__name__)
    """
    assert check(run_python(script)) == "QuorumliteImpl\n"


def test_other_sqlite_drivers_are_unaffected() -> None:
    from alembic.ddl.sqlite import SQLiteImpl

    engine = sqlalchemy.create_engine("sqlite://")
    with engine.connect() as connection:
        assert type(MigrationContext.configure(connection).impl) is SQLiteImpl
    engine.dispose()


def test_the_text_of_a_migration_is_a_script(tmp_path: Path) -> None:
    script = tmp_path / "migration.sql"
    with script.open("w") as file:
        context = MigrationContext.configure(
            url="sqlite+quorumlite://", opts={"as_sql": True, "output_buffer": file}
        )
        with context.begin_transaction():
            Operations(context).execute("CREATE TABLE t(a)")
    assert (
        script.read_text().split()
        == textwrap.dedent("PRAGMA foreign_keys = OFF; BEGIN; CREATE TABLE t(a); COMMIT;").split()
    )
    with quorumlite.open(tmp_path / "app") as node:
        node.execute_script_file(script)
        assert not node.query("SELECT * FROM t")
