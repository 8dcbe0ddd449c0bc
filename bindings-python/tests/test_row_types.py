"""Rows as the application's own classes, and the stored form of times, IDs and vectors."""

import array
import enum
import functools
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from typing import Any, NamedTuple, TypedDict
from uuid import UUID, uuid4

import numpy
import pydantic
import pytest
import quorumlite
from skips import import_or_skip


class Size(enum.Enum):
    SMALL = "small"


@dataclass
class Photo:
    id: UUID
    taken: datetime
    day: date
    embedding: list[float]
    size: Size
    is_public: bool
    caption: str | None = "none"


class PhotoModel(pydantic.BaseModel):
    id: UUID
    taken: datetime
    day: date
    embedding: list[float]
    size: Size
    is_public: bool
    caption: str | None = "none"


class Pair(NamedTuple):
    id: int
    v: str


class PairDict(TypedDict):
    id: int
    v: str


@pytest.mark.parametrize("row_type", [Photo, PhotoModel])
def test_values_come_back_as_they_were_bound(node: quorumlite.Node, row_type: type) -> None:
    taken = datetime(2027, 1, 4, 13, 30, 0, 123456, timezone(timedelta(hours=1)))
    values = {"id": uuid4(), "taken": taken, "day": taken.date(), "embedding": [0.5, -1.0]}
    sql = (
        "SELECT :id AS id, :taken AS taken, :day AS day, :embedding AS embedding,"
        " 'small' AS size, 1 AS IS_PUBLIC, 7 AS added_later"
    )
    expected = row_type(**values, size=Size.SMALL, is_public=True)
    assert node.query(sql, values, row_type=row_type) == [expected]
    assert node.query_one(sql, values, row_type=row_type) == expected
    assert node.query_one(sql, values)["taken"] == "2027-01-04 12:30:00.123456"


def test_every_kind_of_result_converts(node: quorumlite.Node) -> None:
    returned = node.execute("INSERT INTO t VALUES (1, 'a') RETURNING *").rows
    assert returned.as_type(Pair) == [Pair(1, "a")]
    assert returned[0].as_type(PairDict) == {"id": 1, "v": "a"}
    with node.transaction() as tx:
        assert (
            tx.execute_many("INSERT INTO t(v) VALUES (?)", iter([["b"], ["c"]])).rows_affected == 2
        )
        assert tx.query_one("SELECT * FROM t WHERE id = 3", row_type=Pair) == Pair(3, "c")
        assert tx.query_one("SELECT * FROM t WHERE id = 4", row_type=Pair) is None
        assert tx.query_value("SELECT count(*) FROM t") == 3


@pytest.mark.parametrize(
    ("sql", "reason"),
    [
        ("SELECT 1 AS id", "there is no column v"),
        ("SELECT 1 AS id, NULL AS v", "column v: it is NULL"),
        ("SELECT 'x' AS id, 'a' AS v", "column id: it is str, not int"),
    ],
)
def test_a_mismatch_names_the_column(node: quorumlite.Node, sql: str, reason: str) -> None:
    with pytest.raises(quorumlite.DataError, match=reason) as raised:
        node.query(sql, row_type=Pair)
    assert raised.value.code == "SQLITE_MISMATCH"


@dataclass
class Gap:
    id: int
    absent: str = "default"
    v: str = ""


@dataclass(kw_only=True)
class Keywords:
    id: int
    v: str


class Wrapped:
    def _initialize(self, id: int, v: str) -> None:  # noqa: A002
        self.id, self.v = id, v

    @functools.wraps(_initialize)
    def __init__(self, **fields: Any) -> None:
        self._initialize(**fields)


@pytest.mark.parametrize("row_type", [Pair, Gap, Keywords, Wrapped])
def test_each_column_reaches_its_field(node: quorumlite.Node, row_type: type) -> None:
    found: list[Any] = node.query("SELECT 'a' AS v, 0 AS other, 1 AS id", row_type=row_type)
    assert [(each.id, each.v) for each in found] == [(1, "a")]


def test_each_row_is_checked(node: quorumlite.Node) -> None:
    @dataclass
    class Price:
        column1: float | None

    prices = node.query("VALUES (0.5), (2), (NULL)", row_type=Price)
    assert [repr(price.column1) for price in prices] == ["0.5", "2.0", "None"]
    with pytest.raises(quorumlite.DataError, match="column column1: it is str, not float"):
        node.query("VALUES (0.5), ('2')", row_type=Price)


def test_a_dict_takes_the_first_column_of_a_name(node: quorumlite.Node) -> None:
    assert node.query("SELECT 1 AS a, 2 AS a, NULL AS A", row_type=dict) == [{"a": 1, "A": None}]


def test_a_query_for_one_row_stops_there(node: quorumlite.Node) -> None:
    endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n"
    assert (node.query_one(endless), node.query_value(endless)) == ((1,), 1)
    with node.transaction(read_only=True) as tx:
        assert (tx.query_one(endless), tx.query_value(endless)) == ((1,), 1)


def test_arrays_are_vectors(node: quorumlite.Node) -> None:
    for vector in ((0.5, -1), array.array("f", [0.5, -1]), numpy.array([0.5, -1])):
        assert node.query_value("SELECT vec_to_json(?)", [vector]) == "[0.500000,-1.000000]"


def test_ambiguous_values_are_refused(node: quorumlite.Node) -> None:
    with pytest.raises(ValueError, match=r"parameter 1: .* needs a time zone"):
        node.query("SELECT ?", [datetime(2027, 1, 4)])
    with pytest.raises(TypeError, match="json_each"):
        node.query("SELECT 1 IN (?)", [[1, 2]])


def test_a_table_of_sqlmodel_is_shared_with_native_calls(node: quorumlite.Node) -> None:
    sqlmodel = import_or_skip("sqlmodel")
    from quorumlite.sqlalchemy import create_engine

    class Ticket(sqlmodel.SQLModel, table=True):  # type: ignore[misc, name-defined, call-arg]
        id: UUID = sqlmodel.Field(primary_key=True)
        is_open: bool

    engine = create_engine(node)
    Ticket.__table__.create(engine)
    key = UUID(int=5)
    # This is the form of SQLAlchemy, as docs/guides/queries.md#stored-forms says.
    node.execute("INSERT INTO ticket VALUES (?, 1)", [key.hex])
    [ticket] = node.query("SELECT * FROM ticket", row_type=Ticket)
    assert ticket.id == key
    assert ticket.is_open is True
    with sqlmodel.Session(engine) as session:
        assert session.get(Ticket, ticket.id).is_open
    engine.dispose()
    with pytest.raises(ValueError, match="is_open"):
        node.query("SELECT id, NULL AS is_open FROM ticket", row_type=Ticket)
