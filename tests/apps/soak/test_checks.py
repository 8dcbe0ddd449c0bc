"""Each check of the soak test passes on a correct run, and fails on the defect that it is for."""

import contextlib
import sqlite3
from dataclasses import replace

import pytest

from . import checks
from .checks import Limit, Mirror, Permission, Request

CORRECT = """
    CREATE TABLE shop_account(id INTEGER PRIMARY KEY, balance, note);
    CREATE TABLE shop_payment(id INTEGER PRIMARY KEY, reference, account_id, amount);
    INSERT INTO shop_account VALUES (1, 5, '');
    INSERT INTO shop_payment VALUES (1, 'old-000000001', 1, 0), (2, 'paid', 1, 5);
"""
PAID = Request("django write", "n1", 10, 11, "paid")
REFUSED = Request("django write", "n1", 10, 11, "refused", "CONFLICT")


@pytest.fixture
def database(tmp_path_factory):
    def create(defect=""):
        path = tmp_path_factory.mktemp("soak") / "copy.sqlite"
        with contextlib.closing(sqlite3.connect(path)) as connection:
            connection.executescript(f"PRAGMA synchronous = OFF; {CORRECT} {defect}")
        return path

    return create


@pytest.mark.parametrize(
    ("defect", "message"),
    [
        ("DELETE FROM shop_payment WHERE id = 1", "old-000000001 was lost"),
        ("DELETE FROM shop_payment WHERE id = 2", "paid was lost"),
        ("INSERT INTO shop_payment VALUES (3, 'paid', 1, 0)", "paid was applied 2 times"),
        ("INSERT INTO shop_payment VALUES (3, 'refused', 1, 0)", "refused should not exist"),
        ("UPDATE shop_account SET balance = 6", "balance of account 1"),
    ],
)
def test_wrong_rows(database, defect, message):
    correct, wrong = database(), database(defect)
    assert not list(checks.exactly_once(correct, [PAID, REFUSED], 1))
    assert message in next(checks.exactly_once(wrong, [PAID, REFUSED], 1))
    assert not list(checks.same_content(correct, database()))
    assert list(checks.same_content(correct, database(), wrong))


def test_a_restore_to_the_wrong_time(database):
    later = Request("http write", "n1", 20, 22, "later")
    early, late = database(), database("INSERT INTO shop_payment VALUES (3, 'later', 1, 0)")
    for time, correct in (19, [early]), (21, [early, late]), (23, [late]):
        for path in early, late:
            assert any(checks.exactly_once(path, [PAID, later], 1, time)) != (path in correct)


@pytest.mark.parametrize(
    "difference",
    [
        {"machine": "n2"},
        {"client": "django read"},
        {"code": "TIMEOUT"},
        {"start": 1, "end": 2},
        {"start": 16, "end": 17},
    ],
)
def test_a_failure_without_permission(difference):
    permissions = [Permission(["n1"], "write", ["CONFLICT"], 5, 15)]
    assert not list(checks.failures([PAID, REFUSED], permissions))
    assert list(checks.failures([replace(REFUSED, **difference)], permissions))


@pytest.mark.parametrize(
    "difference",
    [{"machine": "n2"}, {"client": "django read"}, {"code": "TIMEOUT"}, {"end": 7}, {"end": 15}],
)
def test_a_long_pause(difference):
    limits = [Limit(["n1"], "django write", 4, 8, 14)]
    assert not list(checks.pauses([PAID], limits))
    assert "for 6.0 s" in next(checks.pauses([replace(PAID, **difference)], limits))


def test_an_application_that_has_not_moved():
    assert not list(checks.moved([PAID, replace(PAID, machine="n2")]))
    assert list(checks.moved([PAID, PAID, replace(REFUSED, machine="n2")]))


def test_wrong_webhook_requests(database):
    def message(position, table, *row):
        after = dict(zip(checks.COLUMNS[table], row, strict=True))
        event = {"op": "INSERT", "table": table, "after": after}
        return {"payload": [{"index": position, "events": [event]}]}

    def first_violation(ids, *messages):
        mirror = Mirror()
        for request in zip(ids, messages, strict=True):
            mirror.receive(*request)
        return next(checks.webhook(database(), mirror), None)

    first, second = (
        message(1, "shop_account", 1, 5, ""),
        message(2, "shop_payment", 2, "paid", 1, 5),
    )
    assert first_violation("aba", first, second, first) is None
    assert "row 2 of shop_payment" in first_violation("a", first)
    assert "1 followed 2" in first_violation("ba", second, first)
    assert "2 followed 2" in first_violation("abc", first, second, second)
    assert "another body" in first_violation("aba", first, second, second)


@pytest.mark.parametrize("measurement", [*checks.GROWTH, "disk overhead MiB"])
def test_a_leak(measurement):
    key = "n1", measurement
    assert not list(checks.flat([{key: 60 + minute % 3} for minute in range(20)]))
    assert list(checks.flat([{key: 65 + 2 * minute} for minute in range(20)]))
    assert list(checks.flat([{key: 60}] * 19 + [{}]))


def test_a_change_that_does_not_continue_the_row():
    first, second, third = ({"id": 1, "balance": n, "note": ""} for n in (1, 2, 3))
    for before, violations in (first, 0), (second, 1), (None, 1):
        mirror = Mirror()
        mirror.apply("shop_account", None, first)
        mirror.apply("shop_account", before, third)
        assert len(mirror.violations) == violations


def test_a_growing_system_database(database):
    fill = "CREATE TABLE t AS SELECT zeroblob(5000000);"
    assert list(checks.system_database(database(fill), [PAID]))
    assert not list(checks.system_database(database(f"{fill} DROP TABLE t"), [PAID]))
