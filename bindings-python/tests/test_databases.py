"""Several databases, and devices that have only some. The Rust tests cover hostile devices."""

import gc
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest
import quorumlite
from conftest import RunPython, check, until
from quorumlite import Node, dbapi2
from skips import import_or_skip
from test_tokens import dial, open_member, refusal

MARKER = "of-bob"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "migrations").mkdir()
    (tmp_path / "migrations/1_t.sql").write_text("CREATE TABLE t(a)")
    return tmp_path / "migrations"


@pytest.fixture
def member(tmp_path: Path, folder: Path) -> Iterator[Node]:
    with open_member(tmp_path / "member") as node:
        for name in ("ann", MARKER):
            node.create_database(f"users/{name}", folder).execute(
                "INSERT INTO t VALUES (?)", [name]
            )
        yield node


def values(database: Node) -> list[object]:
    return [a for (a,) in database.query("SELECT a FROM t", consistency="linearizable")]


def test_a_database_has_the_sql_verbs_and_keeps_its_node_open(tmp_path: Path, folder: Path) -> None:
    with pytest.warns(ResourceWarning):
        ann = quorumlite.open(tmp_path / "alone").create_database("ann", folder)
        gc.collect()
        with ann.watch("SELECT count(*) FROM t") as live:
            next(live)
            ann.enqueue("INSERT INTO t VALUES (1)").wait()
            assert next(live)[0][0] == 1
        ann.backup(tmp_path / "copy.db")
        bob = ann.node.create_database("bob")
        bob.load(tmp_path / "copy.db")
        assert values(bob) == [1]
        with closing(dbapi2.connect(f"quorumlite:{tmp_path}/alone?database=bob")) as connection:
            assert connection.execute("SELECT a FROM t").fetchall() == [(1,)]
        del ann, bob, live
        gc.collect()


def test_another_process_and_the_tool_manage_them(
    member: Node, tmp_path: Path, folder: Path
) -> None:
    def tool(command: str, *arguments: object) -> list[str]:
        words = [sys.executable, "-m", "quorumlite", command, tmp_path / "member", *arguments]
        return check(
            subprocess.run([*map(str, words)], capture_output=True, text=True)
        ).splitlines()

    tool("databases", "create", "users/cat", "--migrations", folder)
    tool("databases", "drop", f"users/{MARKER}")
    assert tool("databases") == ["main", "users/ann", "users/cat"]
    (folder / "2_u.sql").write_text("CREATE TABLE u(a)")
    assert tool("databases", "migrate", "users/*", folder)[-1].startswith("2 of 2")
    tool("tokens", "issue", "phone", "--database", "users/cat")
    assert member.tokens()[0].databases == ["users/cat"]


@pytest.mark.slow
def test_migrating_resumes_after_a_crash(tmp_path: Path, folder: Path) -> None:
    with quorumlite.open(tmp_path / "alone") as node:
        for i in range(60):
            node.create_database(f"users/{i}", folder)
    (folder / "2_row.sql").write_text("INSERT INTO t VALUES (1)")
    crash = """if True:
        import os, sys, quorumlite
        node = quorumlite.open(sys.argv[1])
        node.migrate_databases("*", sys.argv[2], progress=lambda now: now.done < 5 or os._exit(9))
    """
    assert subprocess.run([sys.executable, "-c", crash, tmp_path / "alone", folder]).returncode == 9
    with quorumlite.open(tmp_path / "alone") as node:
        seen: list[quorumlite.MigrationProgress] = []
        assert 0 < node.migrate_databases("*", folder, progress=seen.append) <= 55
        assert [now.done for now in seen] == [*range(1, 61)]
        assert all(values(node.database(now.database)) == [1] for now in seen)


def test_a_device_has_only_the_databases_of_its_token(member: Node, tmp_path: Path) -> None:
    ann, bob = member.database("users/ann"), member.database(f"users/{MARKER}")

    def write_elsewhere(name: str) -> None:
        bob.execute("INSERT INTO t VALUES (?) RETURNING a", [name], key=name)
        bob.create_feed(name, webhook=quorumlite.Webhook(f"http://127.0.0.1:9/{name}"))
        member.issue_token(name, databases=[bob.name])
        member.execute(f"CREATE TABLE '{name}'(a)")

    write_elsewhere(f"{MARKER}-before")
    token = member.issue_token("phone", "write", databases=[ann.name])
    with quorumlite.open(tmp_path / "phone", **dial(member, token)) as device:
        assert device.databases() == ["users/ann"]
        assert [*filter(device.has_database, member.databases())] == ["users/ann"]
        write_elsewhere(f"{MARKER}-after")
        ann.execute("INSERT INTO t VALUES ('server')")
        device.execute("INSERT INTO t VALUES ('direct')")
        device.run_in_transaction(lambda tx: tx.execute("INSERT INTO t SELECT count(*) FROM t"))
        device.outbox.add("INSERT INTO t VALUES ('outbox')")
        device.outbox.flush()
        assert values(device) == values(ann) == ["ann", "server", "direct", 3, "outbox"]
        assert refusal(device.database, "users/other") == "CONFIG_DATABASE_UNKNOWN"
        assert refusal(device.database, "main") == "CONFIG_DATABASE_UNKNOWN"
        assert refusal(device.create_database, "users/new") == "FORBIDDEN_RIGHTS"
        assert refusal(device.drop_database, "users/ann") == "FORBIDDEN_RIGHTS"
        assert MARKER not in repr(device.status()) + device.metrics_text()
    files = {path: path.read_bytes() for path in (tmp_path / "phone").rglob("*") if path.is_file()}
    assert any(b"server" in content for content in files.values())
    assert not [p for p, content in files.items() if MARKER.encode() in bytes(p) + content]


def test_a_device_follows_its_pattern_and_a_new_token(
    member: Node, tmp_path: Path, folder: Path
) -> None:
    token = member.issue_token("phone", databases=["users/ann", "teams/*"], rights="write")
    with quorumlite.open(tmp_path / "phone", **dial(member, token)) as device:
        member.create_database("teams/1", folder)
        until(lambda: device.databases() == ["teams/1", "users/ann"])
        device.suspend()
        for name in ("users/ann", "teams/1"):
            device.database(name).outbox.add("INSERT INTO t VALUES (1)")
        # A new database of the same name may be somebody else's.
        member.drop_database("users/ann")
        member.create_database("users/ann", folder).execute("INSERT INTO t VALUES ('new owner')")
        device.resume()
        device.outbox.flush()
        assert [w.error and w.error.code for w in device.outbox.rejected()] == [
            "FORBIDDEN_DATABASE"
        ]
        assert values(device.database("teams/1")) == [1]
        assert device.databases() == ["teams/1"]
    token = member.issue_token("phone", databases=["users/ann", "teams/*"])
    with quorumlite.open(tmp_path / "phone", **dial(member, token)) as device:
        assert values(device.database("users/ann")) == ["new owner"]
    token = member.issue_token("phone", databases=[f"users/{MARKER}"])
    with quorumlite.open(tmp_path / "phone", **dial(member, token)) as device:
        until(lambda: device.databases() == [f"users/{MARKER}"])
        assert values(device) == [MARKER]


def test_writes_elsewhere_cause_a_device_no_traffic(member: Node, tmp_path: Path) -> None:
    host, port = str(member.status().address).split(":")
    chunks: list[int] = []

    def copy(source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError), source:
            while data := source.recv(65536):
                chunks.append(len(data))
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def relay(listener: socket.socket) -> None:
        with suppress(OSError):
            while near := listener.accept()[0]:
                far = socket.create_connection((host, int(port)))
                for pair in (near, far), (far, near):
                    threading.Thread(target=copy, args=pair, daemon=True).start()

    ann, bob = member.database("users/ann"), member.database(f"users/{MARKER}")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=relay, args=[listener], daemon=True).start()
        options = dial(member, member.issue_token("phone", databases=[ann.name]))
        options["join"] = [f"127.0.0.1:{listener.getsockname()[1]}"]
        with (
            quorumlite.open(tmp_path / "phone", **options) as device,
            device.watch("SELECT count(*) FROM t") as live,
        ):
            next(live)

            def chunks_for_one_write(others: int) -> int:
                before = len(chunks)
                for _ in range(others):
                    bob.execute("INSERT INTO t VALUES (1)")
                ann.execute("INSERT INTO t VALUES (1)")
                next(live)
                return len(chunks) - before

            assert chunks_for_one_write(others=0) > 0
            # That write takes a poll and its answer. Another poll may begin or end meanwhile.
            assert chunks_for_one_write(others=100) <= 10


def test_a_device_that_is_killed_ends_with_equal_copies(
    member: Node, tmp_path: Path, folder: Path
) -> None:
    member.create_database("team", folder)
    names = ["users/ann", "team"]
    options = dial(member, member.issue_token("phone", databases=names))
    follow = f"import quorumlite, sys; n = quorumlite.open(sys.argv[1], **{options}); input(1)"
    for count in range(1, 25, 4):
        command = [sys.executable, "-uc", follow, str(tmp_path / "phone")]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as device:
            assert device.stdout
            assert device.stdout.read(1)
            for i in range(2 * count):
                name = [*names, f"users/{MARKER}"][i % 3]
                member.database(name).execute("INSERT INTO t VALUES (randomblob(30000))")
                if i == count:
                    device.kill()
    with quorumlite.open(tmp_path / "phone", **options) as phone:
        for name in names:
            assert values(phone.database(name)) == values(member.database(name))
    assert quorumlite.check(tmp_path / "phone").ok


def test_sqlalchemy_and_django_choose_a_database(
    tmp_path: Path, folder: Path, run_python: RunPython
) -> None:
    sqlalchemy = import_or_skip("sqlalchemy")
    with quorumlite.open(tmp_path / "alone") as node:
        node.create_database("ann", folder)
        engine = sqlalchemy.create_engine(f"sqlite+quorumlite:///{tmp_path}/alone?database=ann")

        def insert() -> None:
            with engine.begin() as connection:
                connection.exec_driver_sql("INSERT INTO t VALUES (1)")

        insert()
        node.drop_database("ann")
        ann = node.create_database("ann", folder)
        with pytest.raises(sqlalchemy.exc.OperationalError):
            insert()
        insert()
        assert values(ann) == [1]
        engine.dispose()

        django = f"""if True:
            import django
            from django.conf import settings
            from django.db import connection
            default = {{"ENGINE": "quorumlite.django", "NAME": {str(tmp_path / "alone")!r}}}
            settings.configure(DATABASES={{"default": default | {{"OPTIONS": {{"%s": "ann"}}}}}})
            django.setup()
            connection.cursor().execute("INSERT INTO t VALUES (2)")
        """
        assert 'the option "db"' in run_python(django % "database").stderr
        check(run_python(django % "db"))
        assert values(ann)[-1] == 2


def test_a_failing_function_stops_only_its_own_tenant(node: quorumlite.Node) -> None:
    def fill(tx: quorumlite.Transaction) -> None:
        tx.execute("INSERT INTO note VALUES (?)", [tx.database])
        if tx.database == "users/bob":
            raise KeyError("no such plan")

    schema = (1, "notes", "CREATE TABLE note(text)")
    tenants = [node.create_database(f"users/{name}", [schema]) for name in ("ann", "bob", "eve")]
    with pytest.raises(quorumlite.ConfigError, match=r"users/bob.*no such plan.*1 of 3") as raised:
        node.migrate_databases("users/*", [schema, (2, "fill", fill)])
    assert isinstance(raised.value.__cause__, KeyError)
    notes = [tenant.query_value("SELECT text FROM note") for tenant in tenants]
    assert notes == ["users/ann", None, "users/eve"]


def test_sqlalchemy_takes_a_database(node: quorumlite.Node) -> None:
    import asyncio

    from quorumlite.sqlalchemy import create_async_engine, create_engine

    ann = node.create_database("ann", [(1, "notes", "CREATE TABLE note(text)")])
    engine = create_engine(ann)
    with engine.begin() as connection:
        connection.exec_driver_sql("INSERT INTO note VALUES (1)")
    engine.dispose()

    async def insert() -> None:
        engine = create_async_engine(ann)
        async with engine.begin() as connection:
            await connection.exec_driver_sql("INSERT INTO note VALUES (2)")
        await engine.dispose()

    asyncio.run(insert())
    assert ann.query_value("SELECT sum(text) FROM note") == 3
