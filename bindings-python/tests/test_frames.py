"""Results as Apache Arrow columns and as data frames."""

import sys
from collections.abc import Iterator

import nanoarrow
import pytest
import quorumlite
from leaks import measure
from skips import import_or_skip


@pytest.fixture
def node() -> Iterator[quorumlite.Node]:
    with quorumlite.open(":memory:") as node:
        node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, r REAL, s TEXT, b BLOB, x)")
        node.execute(
            "INSERT INTO t VALUES (1, 1.5, 'é', x'00ff', NULL), (2, NULL, NULL, NULL, NULL)"
        )
        yield node


def test_each_column_has_the_type_of_its_values(node: quorumlite.Node) -> None:
    array = nanoarrow.Array(node.query("SELECT *, id * 0.5 AS half FROM t ORDER BY id"))
    types = {field.name: field.type.name for field in array.schema.fields}
    assert types == {
        "id": "INT64",
        "r": "DOUBLE",
        "s": "LARGE_STRING",
        "b": "LARGE_BINARY",
        "x": "NULL",
        "half": "DOUBLE",
    }
    first, second = array.to_pylist()
    assert first == {"id": 1, "r": 1.5, "s": "é", "b": b"\x00\xff", "x": None, "half": 0.5}
    assert second == {"id": 2, "r": None, "s": None, "b": None, "x": None, "half": 1.0}


def test_integers_among_real_numbers_are_real(node: quorumlite.Node) -> None:
    numbers = node.query("SELECT 1 AS n UNION ALL SELECT 2.5 UNION ALL SELECT NULL")
    assert [row["n"] for row in nanoarrow.Array(numbers).to_pylist()] == [1.0, 2.5, None]
    too_large = node.query("SELECT 9007199254740993 AS n UNION ALL SELECT 2.5")
    with pytest.raises(ValueError, match='column "n" holds integers and real numbers'):
        too_large.__arrow_c_stream__()


def test_mixed_types_are_rejected_with_advice(node: quorumlite.Node) -> None:
    with pytest.raises(ValueError, match=r'"a b" holds integers and text.*CAST'):
        node.query("SELECT 1 AS \"a b\" UNION ALL SELECT 'x'").__arrow_c_stream__()


def test_results_without_rows_or_columns(node: quorumlite.Node) -> None:
    empty = nanoarrow.Array(node.query("SELECT id, s FROM t WHERE 0"))
    assert [field.name for field in empty.schema.fields] == ["id", "s"]
    assert len(empty) == 0
    assert len(nanoarrow.Array(node.execute("DELETE FROM t").rows)) == 0


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_an_unread_stream_is_freed(node: quorumlite.Node) -> None:
    rows = node.query("SELECT zeroblob(1024 * 1024)")
    before = measure()["rss_kib"]
    for _ in range(500):
        rows.__arrow_c_stream__(None)
    # Each stream has its own copy of the value, so a leak would take 500 MiB.
    assert measure()["rss_kib"] - before < 50 * 1024


def test_pandas(node: quorumlite.Node) -> None:
    pandas = import_or_skip("pandas")
    frame = pandas.DataFrame(node.query("SELECT id, r FROM t ORDER BY id"))
    assert list(frame.columns) == ["id", "r"]
    assert frame["id"].tolist() == [1, 2]


def test_polars(node: quorumlite.Node) -> None:
    polars = import_or_skip("polars")
    frame = polars.DataFrame(node.query("SELECT id, s FROM t ORDER BY id"))
    assert frame.columns == ["id", "s"]
    assert frame.rows() == [(1, "é"), (2, None)]


def test_duckdb(node: quorumlite.Node) -> None:
    duckdb = import_or_skip("duckdb")
    rows = node.query("SELECT id, r FROM t")
    assert rows
    assert duckdb.sql("SELECT sum(id) FROM rows").fetchall() == [(3,)]
