"""The backend `quorumlite.django`. Django's own tests of it: `make python-suites`."""

import hashlib
import textwrap
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import HANG, RunPython, check
from skips import import_or_skip

import_or_skip("django")

SETTINGS = """
import django
from django.conf import settings
settings.configure(
    INSTALLED_APPS=["shop"],
    DATABASES={"default": {"ENGINE": "quorumlite.django", "NAME": "data", "OPTIONS": %s}},
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    USE_TZ=True,
)
django.setup()
from django.core.management import call_command
from django.db import DatabaseError, connection, models, transaction
from django.db.models import functions as f
"""

MODELS = """
from django.db import models

class Author(models.Model):
    name = models.CharField(max_length=%d, unique=%s)

class Book(models.Model):
    author = models.ForeignKey(Author, models.CASCADE)
    title = models.CharField(max_length=100)
    sold = models.DateTimeField(null=True)
    price = models.DecimalField(max_digits=9, decimal_places=2, default=1)
"""


@pytest.fixture
def shop(tmp_path: Path, run_python: RunPython) -> Any:
    """Run a script in a project with two models."""
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop" / "__init__.py").touch()
    (tmp_path / "shop" / "models.py").write_text(MODELS % (20, False))

    def run(script: str, options: str = "{}", timeout: float = HANG) -> str:
        return check(run_python(SETTINGS % options + textwrap.dedent(script), timeout=timeout))

    return run


def test_a_rebuilt_table_keeps_child_rows(shop: Any, tmp_path: Path) -> None:
    shop(
        """
        call_command("makemigrations", "shop", verbosity=0)
        call_command("migrate", verbosity=0)
        from shop.models import Author, Book
        ann = Author.objects.create(name="ann")
        Book.objects.bulk_create(Book(author=ann, title=f"t{i}") for i in range(3))
        """
    )
    (tmp_path / "shop" / "models.py").write_text(MODELS % (50, True))
    printed = shop(
        """
        call_command("makemigrations", "shop", verbosity=0)
        call_command("migrate", verbosity=0)
        from shop.models import Author, Book
        print(Book.objects.filter(author__name="ann").count())
        print(Author._meta.get_field("name").max_length)
        try:
            Author.objects.create(name="ann")
        except DatabaseError as e:
            print(type(e).__name__)
        Author.objects.all().delete()
        print(Book.objects.count())
        """
    )
    assert printed.split() == ["3", "50", "IntegrityError", "0"]


def test_a_rebuilt_table_keeps_its_triggers(shop):
    printed = shop(
        """
        call_command("makemigrations", "shop", verbosity=0)
        call_command("migrate", verbosity=0)
        from shop.models import Author, Book
        cursor = connection.cursor()
        cursor.execute("CREATE TABLE audit(line)")
        cursor.execute(
            "CREATE TRIGGER audited AFTER INSERT ON shop_book "
            "BEGIN INSERT INTO audit VALUES (printf('%s:%d', new.title, new.author_id)); END"
        )
        try:
            with connection.schema_editor() as editor:
                editor.remove_field(Book, Book._meta.get_field("author"))
        except DatabaseError as error:
            print(error)

        heading = models.CharField(max_length=200, db_column="heading")
        heading.set_attributes_from_name("title")
        with connection.schema_editor() as editor:
            editor.alter_field(Book, Book._meta.get_field("title"), heading)
        Author.objects.create(name="ann")
        cursor.execute("INSERT INTO shop_book(heading, author_id, price) VALUES ('Emma', 1, 1)")
        print(cursor.execute("SELECT line FROM audit").fetchall())
        """
    )
    refusal, audit = printed.splitlines()
    assert refusal.startswith("the trigger audited uses a column")
    assert audit == "[('Emma:1',)]"


def test_transactions_and_savepoints(shop: Any) -> None:
    printed = shop(
        """
        call_command("migrate", run_syncdb=True, verbosity=0)
        from shop.models import Author

        class Taken(Exception):
            pass

        with transaction.atomic():
            Author.objects.create(name="ann")
            try:
                with transaction.atomic():
                    Author.objects.create(name="bob")
                    raise Taken
            except Taken:
                pass
            transaction.on_commit(lambda: print("committed"))
        try:
            with transaction.atomic():
                Author.objects.create(name="cleo")
                raise Taken
        except Taken:
            pass
        print(*Author.objects.values_list("name", flat=True))
        """
    )
    assert printed.split() == ["committed", "ann"]


def test_a_conflict_is_an_operational_error(shop: Any) -> None:
    printed = shop(
        """
        import threading
        from django.db import OperationalError
        call_command("migrate", run_syncdb=True, verbosity=0)
        from shop.models import Author
        Author.objects.create(name="ann")

        def other():
            Author.objects.update(name="bob")
            connection.close()

        try:
            with transaction.atomic():
                author = Author.objects.get()
                thread = threading.Thread(target=other)
                thread.start()
                thread.join()
                author.name += "e"
                author.save()
        except OperationalError as e:
            print(e)
        print(Author.objects.get().name)
        """
    )
    assert printed.splitlines() == ["database is locked", "bob"]


def test_threads_get_or_create_distinct_keys(shop: Any) -> None:
    printed = shop(
        """
        from concurrent.futures import ThreadPoolExecutor
        call_command("migrate", run_syncdb=True, verbosity=0)
        from shop.models import Author

        def request(i):
            author, _ = Author.objects.get_or_create(name=str(i))
            connection.close()
            return author.pk, str(i)

        with ThreadPoolExecutor(8) as pool:
            created = dict(pool.map(request, range(64)))
        print(len(created), created == dict(Author.objects.values_list("pk", "name")))
        """
    )
    assert printed.split() == ["64", "True"]


@pytest.mark.slow
@pytest.mark.release
def test_a_table_of_300_000_rows(shop: Any) -> None:
    printed = shop(
        """
        from django.apps import apps
        from django.db.migrations import AddField
        from django.db.migrations.state import ProjectState
        call_command("migrate", run_syncdb=True, verbosity=0)
        from shop.models import Author

        Author.objects.bulk_create(Author(name="a" * 280) for _ in range(300_000))
        print(sum(len(author.name) for author in Author.objects.iterator()))
        with transaction.atomic():
            for author in Author.objects.iterator():
                author.name = "b" * 280
                author.save()

        add = AddField("author", "age", models.IntegerField(default=2))
        before = ProjectState.from_apps(apps)
        after = before.clone()
        add.state_forwards("shop", after)
        with connection.schema_editor() as editor:
            add.database_forwards("shop", editor, before, after)
        with connection.cursor() as cursor:
            cursor.execute("SELECT sum(age) FROM shop_author WHERE name > 'b'")
            print(*cursor.fetchone())
        """,
        timeout=10 * HANG,
    )
    assert printed.split() == ["84000000", "600000"]


def test_sql_functions_used_by_django(shop: Any) -> None:
    printed = shop(
        """
        import datetime
        call_command("migrate", run_syncdb=True, verbosity=0)
        from shop.models import Author, Book
        ann = Author.objects.create(name="ann")
        sold = datetime.datetime(2024, 12, 31, 23, 30, tzinfo=datetime.timezone.utc)
        for price in (1, 2, 6):
            Book.objects.create(author=ann, title="Raft", sold=sold, price=price)
        import zoneinfo
        berlin = zoneinfo.ZoneInfo("Europe/Berlin")
        book = Book.objects.annotate(day=f.TruncDay("sold", tzinfo=berlin)).first()
        print(book.day.date(), Book.objects.filter(title__iregex="^r.f?t$").count())
        print(round(Book.objects.aggregate(v=models.Variance("price"))["v"], 2))
        day = datetime.timedelta(days=1)
        Book.objects.update(title=f.MD5("title"), sold=models.F("sold") + day)
        print(Book.objects.first().title, Book.objects.first().sold.day)
        """
    )
    assert printed.split() == ["2025-01-01", "3", "4.67", hashlib.md5(b"Raft").hexdigest(), "1"]


def test_the_node_stays_open_between_requests(shop: Any) -> None:
    printed = shop(
        """
        from django.db import connection
        from quorumlite.django import _nodes
        connection.ensure_connection()
        node, = _nodes._open.values()
        connection.close()
        print(node.closed, node.status().node_id)
        connection.ensure_connection()
        print(len(_nodes._open))
        """,
        '{"node_id": "n7", "timeout": 3, "node_timeout": 30, "transaction_mode": "IMMEDIATE"}',
    )
    assert printed.split() == ["False", "n7", "1"]


@pytest.mark.parametrize("has_other_worker", [False, True])
def test_a_worker_starts_without_a_majority_and_then_votes(
    shop: Any, tmp_path: Path, free_port: Any, has_other_worker: bool
) -> None:
    peers = [f"127.0.0.1:{free_port()}" for _ in range(2)]
    ours, theirs = (
        {"listen": peer, "peers": peers, "secret": "a secret for tests"} for peer in peers
    )
    with ThreadPoolExecutor() as pool:
        opening = pool.submit(quorumlite.open, tmp_path / "other", **theirs)
        with quorumlite.open(tmp_path / "data", **ours) as first, opening.result() as second:
            first.execute("CREATE TABLE t(a)", timeout=HANG)
            second.execute("INSERT INTO t VALUES (1)", timeout=HANG)

    with quorumlite.open(tmp_path / "data", **ours) if has_other_worker else nullcontext():
        printed = shop(
            f"""
            import quorumlite
            connection.start_node()
            with quorumlite.open("other", **{theirs}, timeout={HANG}) as other:
                other.execute("INSERT INTO t VALUES (2)")
                print(other.query_value("SELECT count(*) FROM t"))
            """,
            repr(ours),
        )
    assert printed == "2\n"


@pytest.mark.parametrize("method", ["ensure_connection", "start_node"])
def test_exclusive_refuses_a_directory_in_use(shop: Any, tmp_path: Path, method: str) -> None:
    with quorumlite.open(tmp_path / "data"):
        printed = shop(
            f"""
            try:
                connection.{method}()
            except DatabaseError as e:
                print(e.__cause__.code)
            """,
            '{"exclusive": True}',
        )
    assert printed == "CONFIG_IN_USE\n"


@pytest.mark.parametrize("options", ["{}", '{"exclusive": True}', '{"socket": False}'])
def test_the_node_of_a_uri_stays_open_and_the_parameters_apply(shop: Any, options: str) -> None:
    printed = shop(
        """
        import quorumlite, subprocess, sys
        from django.db import OperationalError
        with quorumlite.open("other") as node:
            node.execute("CREATE TABLE existing(a)")
        connection.settings_dict["NAME"] = "file:other?mode=ro"
        connection.start_node()
        try:
            connection.cursor().execute("CREATE TABLE t(a)")
        except OperationalError as e:
            print(e)
        connection.close()
        take_over = "import quorumlite; quorumlite.open('other', exclusive=True, timeout=1)"
        print(subprocess.run([sys.executable, "-c", take_over], capture_output=True).stderr)
        """,
        options,
    )
    assert "attempt to write a readonly database" in printed
    assert "is in use by another process" in printed


def test_a_test_database_belongs_to_no_cluster(shop: Any, free_port: Any) -> None:
    printed = shop(
        """
        from django.db import connections
        connection.creation.create_test_db(verbosity=0)
        from quorumlite.django import _nodes
        node, = _nodes._open.values()
        print(node.status().node_id == "n1", len(node.members()))
        from shop.models import Author
        Author.objects.create(name="ann")
        for suffix in "12":
            connection.creation.clone_test_db(suffix, verbosity=0)
            settings_ = connection.creation.get_test_db_clone_settings(suffix)
            import quorumlite
            with quorumlite.open(settings_["NAME"]) as clone:
                print(clone.query("SELECT name FROM shop_author")[0][0])
            connection.creation.destroy_test_db(suffix=suffix, verbosity=0)
        connection.creation.destroy_test_db("data", verbosity=0)
        print(connection.settings_dict["OPTIONS"]["node_id"], len(_nodes._open))
        """,
        f'{{"node_id": "n1", "listen": "127.0.0.1:{free_port()}", "secret": "a secret for tests"}}',
    )
    assert printed.split() == ["False", "1", "ann", "ann", "n1", "0"]


def test_dbshell_opens_the_directory(shop: Any) -> None:
    printed = shop(
        """
        connection.cursor().execute("CREATE TABLE t AS SELECT 7")
        call_command("dbshell", "SELECT * FROM t")
        """
    )
    assert printed == "7\n"
