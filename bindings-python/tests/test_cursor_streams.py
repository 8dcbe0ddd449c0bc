"""Cursors over results that do not fit in one batch."""

from __future__ import annotations

from contextlib import closing

import pytest
import quorumlite
from quorumlite import dbapi2

NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?) "


@pytest.mark.parametrize("before", ["", "BEGIN", "INSERT INTO t(v) VALUES (1)"])
def test_a_result_may_exceed_the_result_limit(node: quorumlite.Node, before: str) -> None:
    with closing(dbapi2.connect(node)) as connection, connection:
        connection.execute(before)
        cursor = connection.execute(NUMBERS + "SELECT zeroblob(1 << 20) FROM n", [70])
        assert [len(blob) for (blob,) in cursor] == [1 << 20] * 70


@pytest.mark.parametrize("factory", [None, dbapi2.Row])
def test_fetches_continue_across_batches_and_commits(
    node: quorumlite.Node, factory: type[dbapi2.Row] | None
) -> None:
    with closing(dbapi2.connect(node)) as connection:
        connection.row_factory = factory
        connection.executemany("INSERT INTO t VALUES (?, ?)", ((i, "x" * 500) for i in range(6000)))
        cursor = connection.execute("SELECT * FROM t ORDER BY id")
        rows = [cursor.fetchone() for _ in range(2500)]
        connection.execute("DELETE FROM t WHERE id < 100")
        connection.commit()
        rows += cursor.fetchmany(2000)
        assert len(rows) == 4500
        rows += cursor.fetchall()
        assert [row[0] for row in rows] == list(range(6000))
        assert (cursor.fetchone(), cursor.fetchall()) == (None, [])


def test_a_large_query_runs_once(node: quorumlite.Node) -> None:
    calls: list[int] = []
    with closing(dbapi2.connect(node)) as connection:
        connection.create_function("record", 1, calls.append)
        cursor = connection.execute(NUMBERS + "SELECT record(i), zeroblob(1 << 18) FROM n", [40])
        assert len(cursor.fetchall()) == 40
    assert calls == list(range(1, 41))


def test_an_error_in_a_late_row_is_raised(node: quorumlite.Node) -> None:
    sql = NUMBERS + "SELECT zeroblob(1000), json(iif(i < 5000, '1', 'no')) FROM n"
    with closing(dbapi2.connect(node)) as connection:
        with pytest.raises(dbapi2.OperationalError, match="malformed JSON"):
            list(connection.execute(sql, [5000]))
        with pytest.raises(dbapi2.OperationalError, match="malformed JSON"):
            connection.executescript(sql.replace("?", "5000"))
