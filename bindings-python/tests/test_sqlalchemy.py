"""The dialect `sqlite+quorumlite`. SQLAlchemy's own suite for it: `make python-suites`."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import quorumlite
from skips import import_or_skip

sqlalchemy = import_or_skip("sqlalchemy")


def test_an_engine_is_made_of_a_url_with_options(tmp_path: Path) -> None:
    url = f"sqlite+quorumlite:///{tmp_path}/app?node_id=n7&timeout=9"
    engine = sqlalchemy.create_engine(url)
    person = sqlalchemy.Table(
        "person",
        sqlalchemy.MetaData(),
        sqlalchemy.Column("id", sqlalchemy.Integer, primary_key=True),
        sqlalchemy.Column("born", sqlalchemy.DateTime),
    )
    with engine.begin() as connection:
        person.create(connection)
        inserted = connection.execute(person.insert().values(born=None))
        assert inserted.inserted_primary_key == (1,)
    with quorumlite.open(tmp_path / "app") as node:
        assert node.status().node_id == "n7"
        assert node.query("SELECT count(*) FROM person")[0][0] == 1
    assert sqlalchemy.inspect(engine).get_table_names() == ["person"]
    engine.dispose()


def test_a_failed_commit_leaves_no_transaction_in_the_pool(tmp_path: Path) -> None:
    engine = sqlalchemy.create_engine(f"sqlite+quorumlite:///{tmp_path}/app")
    with engine.connect() as connection:
        connection.exec_driver_sql("PRAGMA foreign_keys = ON")
        connection.exec_driver_sql(
            "CREATE TABLE t(id PRIMARY KEY, up REFERENCES t DEFERRABLE INITIALLY DEFERRED)"
        )
        connection.exec_driver_sql("INSERT INTO t VALUES (1, 2)")
        with pytest.raises(sqlalchemy.exc.IntegrityError):
            connection.commit()
    with engine.begin() as connection:
        connection.exec_driver_sql("INSERT INTO t VALUES (2, NULL)")
        assert connection.exec_driver_sql("SELECT id FROM t").all() == [(2,)]
    engine.dispose()


@pytest.mark.parametrize("threads", [2, 8])
def test_threads_add_and_commit(tmp_path: Path, threads: int) -> None:
    orm = import_or_skip("sqlalchemy.orm")

    class Note(orm.declarative_base()):
        __tablename__ = "note"
        id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
        number = sqlalchemy.Column(sqlalchemy.Integer)

    def add(number: int) -> tuple[int, int]:
        with orm.Session(engine) as session:
            session.add(note := Note(number=number))
            session.commit()
            return note.id, number

    engine = sqlalchemy.create_engine(f"sqlite+quorumlite:///{tmp_path}/app")
    Note.metadata.create_all(engine)
    with ThreadPoolExecutor(threads) as pool:
        added = sorted(pool.map(add, range(64)))
    with engine.connect() as connection:
        assert connection.exec_driver_sql("SELECT id, number FROM note ORDER BY id").all() == added
    engine.dispose()


def test_the_secret_is_the_password_of_the_url(tmp_path: Path) -> None:
    url = f"sqlite+quorumlite://:hunter2@/{tmp_path}/app?node_id=n1"
    engine = sqlalchemy.create_engine(url)
    assert "hunter2" not in repr(engine)
    assert engine.dialect.create_connect_args(engine.url)[1]["secret"] == "hunter2"
    for option in ("secret=hunter2", "jion=127.0.0.1:1"):
        with pytest.raises(quorumlite.ConfigError) as caught:
            sqlalchemy.create_engine(f"sqlite+quorumlite:///{tmp_path}/app?{option}").connect()
        assert "hunter2" not in str(caught.value)


def test_an_asynchronous_engine(tmp_path: Path) -> None:
    asyncio_ = import_or_skip("sqlalchemy.ext.asyncio")

    async def main(url: str) -> None:
        engine = asyncio_.create_async_engine(url)
        person = sqlalchemy.Table(
            "person",
            sqlalchemy.MetaData(),
            sqlalchemy.Column("id", sqlalchemy.Integer, primary_key=True),
            sqlalchemy.Column("name", sqlalchemy.String),
        )
        async with engine.begin() as connection:
            await connection.run_sync(person.create)
            inserted = await connection.execute(person.insert().values(name="ann"))
            assert inserted.inserted_primary_key == (1,)
            await connection.execute(person.insert(), [{"name": "bob"}, {"name": "cleo"}])
        async with engine.connect() as connection:
            async with connection.stream(person.select().order_by("id")) as rows:
                assert [row.name async for row in rows] == ["ann", "bob", "cleo"]
            with pytest.raises(sqlalchemy.exc.IntegrityError):
                await connection.execute(person.insert().values(id=1))
        async with engine.connect() as connection:
            autocommit = await connection.execution_options(isolation_level="AUTOCOMMIT")
            await autocommit.execute(person.delete())
        async with engine.connect() as connection:
            assert (await connection.execute(person.select())).all() == []
        await engine.dispose()

    asyncio.run(main(f"sqlite+quorumlite_aio:///{tmp_path}/app?node_id=n7"))
    # The name of the other one does as well.
    asyncio.run(main("sqlite+quorumlite://"))


def test_url_options_get_their_types() -> None:
    query = "join=a:1,b:2&join=c:3&announce=Yes&socket=0&voters=3&failure_domain=a+b%2B"
    engine = sqlalchemy.create_engine(f"sqlite+quorumlite:///app?{query}")
    options = engine.dialect.create_connect_args(engine.url)[1]
    found = [options[name] for name in ("join", "announce", "socket", "voters", "failure_domain")]
    assert found == [["a:1", "b:2", "c:3"], True, False, 3, "a b+"]


def test_engines_share_an_in_memory_database_by_name() -> None:
    url = "sqlite+quorumlite:///file:engines?mode=memory&cache=shared&uri=true"
    engines = [sqlalchemy.create_engine(url, poolclass=sqlalchemy.QueuePool) for _ in range(2)]
    with engines[0].begin() as connection:
        connection.exec_driver_sql("CREATE TABLE t(a)")
    assert sqlalchemy.inspect(engines[1]).get_table_names() == ["t"]
    for engine in engines:
        engine.dispose()


def test_an_engine_shares_a_member_that_this_process_has_open(tmp_path: Path) -> None:
    with quorumlite.open(tmp_path, listen="127.0.0.1:0", secret="a secret for tests") as node:
        engine = sqlalchemy.create_engine(f"sqlite+quorumlite:///{tmp_path}")
        with engine.begin() as connection:
            connection.exec_driver_sql("CREATE TABLE t(a)")
        assert len(node.query("SELECT * FROM t")) == 0
        engine.dispose()
