"""Each check of the soak test passes on a correct run, and fails on the defect that it is for."""

import contextlib
import sqlite3
from dataclasses import replace

import pytest

from . import checks, resources
from .checks import DeviceRead, Limit, Mirror, Permission, Request
from .shop import uploads

CORRECT = """
    CREATE TABLE shop_account(id INTEGER PRIMARY KEY, balance, note);
    CREATE TABLE shop_payment(id INTEGER PRIMARY KEY, reference, account_id, amount);
    INSERT INTO shop_account VALUES (1, 5, '');
    INSERT INTO shop_payment VALUES (1, 'old-000000001', 1, 0), (2, 'paid', 1, 5);
"""
PAID = Request("django write", "n1", 10, 11, "paid")
REFUSED = Request("django write", "n1", 10, 11, "refused", "CONFLICT")
MIB = 2**20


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


def test_one_wrong_database_among_many(database):
    def check(name, path):
        return checks.exactly_once(path, [PAID], 1)

    copies = {name: database() for name in "abc"}
    assert not list(checks.in_each(copies, check))
    copies["b"] = database("UPDATE shop_payment SET reference = 'other' WHERE id = 2")
    assert list(checks.in_each(copies, check)) == ["b: paid was lost", "b: other should not exist"]


def test_a_write_during_which_the_device_was_killed(database):
    killed = Request("outbox", "device", 10, 11, "device-1", checks.KILLED)
    insert = "INSERT INTO shop_payment VALUES (NULL, 'device-1', 1, 0);"
    for times in 0, 1, 2:
        assert any(checks.exactly_once(database(insert * times), [PAID, killed], 1)) == (times == 2)
    accepted = replace(killed, code=None)
    assert list(checks.exactly_once(database(), [PAID, accepted], 1)) == ["device-1 was lost"]
    assert not list(checks.failures([killed], []))


@pytest.mark.parametrize(
    ("difference", "message"),
    [
        ({"rows": 4, "distinct": 4}, "each of its writes once"),
        ({"rows": 6}, "each of its writes once"),
        ({"distinct": 4}, "each of its writes once"),
        ({"state": "online"}, "never restarted offline"),
        ({"restarted": False}, "never restarted offline"),
        ({"confirmed": 5}, "never restarted offline"),
        ({"confirmed": 0}, "never saw one of its writes confirmed"),
    ],
)
def test_wrong_reads_of_the_device(difference, message):
    read = DeviceRead("east", "cut off", True, accepted=5, rows=5, distinct=5, confirmed=3)
    assert not list(checks.device_reads([read]))
    assert message in next(checks.device_reads([replace(read, **difference)]))


def test_writes_of_the_device_in_the_wrong_order(database):
    insert = "INSERT INTO shop_payment VALUES (3, 'device-{}', 1, 0), (4, 'device-{}', 1, 0)"
    assert not list(checks.device_order(database(insert.format(1, 2))))
    assert list(checks.device_order(database(insert.format(2, 1))))


@pytest.mark.parametrize(
    ("announced", "correct", "wrong"),
    [
        (
            (None, None),
            [{"a": "1"}, {"a": "1", "new": "2"}],
            [{}, {"a": "2"}, {"b": "1"}, {"a": "1", "new": "2", "deleted": "3"}],
        ),
        (("a", "2"), [{"a": "1"}, {"a": "1", "new": "2"}, {"a": "2"}], [{"new": "2"}, {"a": "3"}]),
        (("a", uploads.ANY), [{"a": "1"}, {"a": "3"}], [{}]),
        (("b", "1"), [{"a": "1"}, {"b": "1"}], [{}, {"b": "2"}]),
        ((uploads.DELETED, None), [{"a": "1"}, {}], [{"a": "2"}]),
    ],
    ids=["unchanged", "replace", "overwrite", "rename", "delete"],
)
def test_wrong_files_at_a_takeover(announced, correct, wrong):
    for files in correct + wrong:
        inventory = {"machine": "n1", "time": 5, "rows": [("a", "1", *announced)], "files": files}
        assert any(checks.takeovers([inventory], [PAID])) == (files in wrong)


def test_a_takeover_that_was_not_checked():
    requests = [PAID, Request("standby write", "n2", 20, 21, "later")]
    inventory = {"machine": "n2", "time": 15, "rows": [], "files": {}}
    assert not list(checks.takeovers([inventory], requests))
    for difference in {"machine": "n1"}, {"time": 5}, {"time": 25}:
        assert "without an inventory" in next(checks.takeovers([inventory | difference], requests))


@pytest.fixture
def standby(database, tmp_path):
    """The database, the folder and the only file after one upload of each kind."""
    path = database()
    with contextlib.closing(sqlite3.connect(path)) as connection:
        connection.execute("PRAGMA synchronous = OFF")
        application = uploads.Uploads(connection, tmp_path)
        for action in "create", "delete", "create", "replace", "overwrite", "rename":
            application.apply(1, action, action[0].encode() * MIB, [])
    (file,) = uploads.paths(tmp_path).values()
    return path, tmp_path, file


@pytest.mark.parametrize(
    ("defect", "message"),
    [
        (lambda file: file.unlink(), "is missing"),
        (lambda file: file.write_bytes(b"c" * MIB), "has the wrong content"),
        (lambda file: file.with_name("deleted").touch(), "have no row"),
    ],
)
def test_wrong_files_at_the_end(standby, defect, message):
    path, folder, file = standby
    assert not list(checks.final_files(path, folder))
    defect(file)
    assert message in next(checks.final_files(path, folder))


def test_a_run_without_uploads(database, tmp_path):
    assert len(list(checks.final_files(database(uploads.SCHEMA), tmp_path))) == 5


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


def test_a_database_that_was_not_written():
    assert not list(checks.written([PAID], ["main"]))
    assert list(checks.written([PAID], ["main", "east"]))
    assert list(checks.written([REFUSED, replace(PAID, client="setup")], ["main"]))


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


def is_flat(subject, measurements):
    sample = {(subject, name): value for name, value in measurements.items()}
    return not list(checks.flat([sample] * 4))


def test_descriptors_of_tenants():
    def measure(*extra):
        paths = ["/data/main.db", "socket:[1]", "/data/databases/a.db", *extra]
        return resources.of_descriptors(paths, ["databases/a.db"], ["databases/b.db"])

    assert is_flat("n1", measure("/data/databases/a.db-wal"))
    assert not is_flat("n1", measure(*["/data/databases/a.db-wal"] * 25))
    assert not is_flat("n1", measure("/data/databases/b.db-wal (deleted)"))
    assert measure("/data/databases/a.db-wal", "socket:[2]")["descriptors"] == 3


def test_an_idle_tenant_that_stays_open():
    def samples(*counts):
        return [{("n1", "descriptors of idle tenants"): count} for count in counts]

    assert not list(checks.flat(samples(0, 0, 0, 0, 0, 400, 400, 400)))
    assert list(checks.flat(samples(0, 0, 0, 0, 5, 405, 5, 5)))


@pytest.mark.parametrize(
    ("idle_wal", "active_wal", "passes"),
    [(0, 8 * MIB, True), (MIB // 32, 0, False), (0, 40 * MIB, False)],
)
def test_disk_overhead_of_tenants(tmp_path, idle_wal, active_wal, passes):
    files = [f"{number}.db" for number in range(1000)]
    sizes = dict.fromkeys(files, MIB) | {f"{file}-wal": idle_wal for file in files}
    sizes["0.db-wal"] = active_wal
    for name, size in sizes.items():
        with (tmp_path / name).open("wb") as file:
            file.truncate(size)
    used = 90 * MIB + sum(sizes.values())
    assert is_flat("n1", resources.of_node(used, tmp_path, files, ["0.db"])) == passes


@pytest.mark.parametrize(
    ("stored", "overhead", "passes"), [(11, 88, True), (12, 88, False), (11, 89, False)]
)
def test_disk_space_of_uploads(standby, stored, overhead, passes):
    """The present, the deleted and the replaced file may be stored, but not the overwritten one."""
    path, folder, _ = standby
    databases = path.with_name(f"{path.name}.quorumlite") / "databases"
    databases.mkdir(parents=True)
    (databases / "files.db").write_bytes(bytes(stored * MIB))
    used = path.stat().st_size + (1 + stored + overhead) * MIB
    assert is_flat("n1 standby", resources.of_standby(used, path, folder)) == passes


def test_a_leak_beside_a_full_cache():
    key = "n1", "memory MiB"
    assert not list(checks.flat([{key: size} for size in (200, 200, 204, 208)]))
    assert list(checks.flat([{key: size} for size in (200, 200, 205, 210)]))


def test_a_leak_beside_large_uploads():
    def passes(subject, last_quarter):
        sizes = [23] * 9 + last_quarter
        return not list(checks.flat([{(subject, "memory MiB"): size} for size in sizes]))

    assert passes("n1 run 7", [23, 28, 26])
    assert not passes("n1 run 7", [26, 31, 29])
    assert not passes("n1 under run 8", [23, 28, 26])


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
