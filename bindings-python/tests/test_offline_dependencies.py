"""Which of a device's later writes are rejected together with an earlier one."""

import shutil

import pytest
from offline_work import (
    CANCEL,
    CONFLICT,
    DEPENDENCY,
    EDIT,
    FINDINGS,
    JOBS,
    THEIR_EDIT,
    Work,
    contents,
    job,
    last_wins,
    rows,
)

TAKEN = "SQLITE_CONSTRAINT_PRIMARYKEY"
NEW_JOB = "INSERT INTO job(id, text) VALUES ('c', 'new')"
OTHER_EDIT = "UPDATE job SET text = 'mine' WHERE id = 'b'"


def test_a_second_edit_does_not_pass_a_version_trigger_by_accident(work: Work) -> None:
    trigger = """
        CREATE TRIGGER version BEFORE UPDATE ON job WHEN new.n <> old.n + 1
        BEGIN SELECT raise(ABORT, 'outdated'); END
    """
    edit = "UPDATE job SET state = ?, n = ? WHERE id = 'a'"
    phone = work.go_offline(JOBS + trigger)
    first = phone.execute(edit, ["started", 2])
    second = phone.execute(edit, ["done", 3])
    work.office.execute(edit, ["cancelled", 2])
    assert work.synchronize() == {
        first.outbox_id: "SQLITE_CONSTRAINT_TRIGGER",
        second.outbox_id: DEPENDENCY,
    }
    assert job(work.office) == [("old", "cancelled", 2)]


def test_rows_are_not_deleted_after_their_copy_was_rejected(work: Work) -> None:
    phone = work.go_offline(JOBS + "CREATE TABLE archive(id TEXT PRIMARY KEY, text)")
    copy = phone.execute("INSERT INTO archive SELECT id, text FROM job WHERE state = 'open'")
    delete = phone.execute("DELETE FROM job WHERE state = 'open'")
    work.office.execute("INSERT INTO archive VALUES ('a', 'another job')")
    assert work.synchronize() == {copy.outbox_id: TAKEN, delete.outbox_id: DEPENDENCY}
    assert job(phone) == job(work.office) == [("old", "open", 1)]


@pytest.mark.parametrize(
    "change", ["ALTER TABLE finding RENAME text TO description", "DROP TABLE finding"]
)
def test_no_write_passes_one_that_fails_on_the_schema(work: Work, change: str) -> None:
    phone = work.go_offline(JOBS + FINDINGS)
    finding = phone.execute("INSERT INTO finding(id, text) VALUES (uuid7(), 'leak')")
    done = phone.execute("UPDATE job SET state = 'done' WHERE id = 'a'")
    work.office.execute(change)
    assert work.synchronize() == {finding.outbox_id: "SQLITE_ERROR", done.outbox_id: DEPENDENCY}
    assert job(work.office) == [("old", "open", 1)]
    assert phone.outbox.rejected()[0].rows[0].wanted["text"] == "leak"


# A write that is rejected, the office's write which causes that, and a later write of the phone.
DEPENDENT = {
    "other column of the row": (EDIT, THEIR_EDIT, CANCEL),
    "delete of another row": (EDIT, THEIR_EDIT, "DELETE FROM job WHERE id = 'b'"),
    "reference": (EDIT, THEIR_EDIT, "INSERT INTO finding VALUES ('g', 'a', 'leak')"),
    "edit of an inserted row": (NEW_JOB, NEW_JOB, "UPDATE job SET text = 'x' WHERE id = 'c'"),
    "addition to an inserted row": (NEW_JOB, NEW_JOB, "UPDATE job SET n = n + 1 WHERE id = 'c'"),
    "new reference": (NEW_JOB, NEW_JOB, "UPDATE finding SET job = 'c'"),
    "edit under a new key": (
        "UPDATE job SET id = 'c' WHERE id = 'b'",
        NEW_JOB,
        "UPDATE job SET state = 'done' WHERE id = 'c'",
    ),
}
INDEPENDENT = {
    "another row": (EDIT, THEIR_EDIT, OTHER_EDIT),
    "replace of another row": (EDIT, THEIR_EDIT, "REPLACE INTO job(id, text) VALUES ('b', 'x')"),
    "addition": (EDIT, THEIR_EDIT, "UPDATE job SET n = n + 1 WHERE id = 'a'"),
    "reference to another row": (EDIT, THEIR_EDIT, "INSERT INTO finding VALUES ('g', 'b', '')"),
    "equal value": (NEW_JOB, NEW_JOB, "INSERT INTO finding VALUES ('c', 'b', 'c')"),
}


@pytest.mark.parametrize("case", DEPENDENT)
def test_a_dependent_write_is_rejected(work: Work, case: str) -> None:
    mine, theirs, later = DEPENDENT[case]
    phone = work.go_offline(JOBS + FINDINGS)
    phone.execute(mine)
    write = phone.execute(later)
    work.office.execute(theirs)
    before = contents(work.office)
    assert work.synchronize().get(write.outbox_id) == DEPENDENCY
    assert contents(phone) == contents(work.office) == before


@pytest.mark.parametrize("case", INDEPENDENT)
def test_an_independent_write_is_applied(work: Work, case: str) -> None:
    mine, theirs, later = INDEPENDENT[case]
    phone = work.go_offline(JOBS + FINDINGS)
    write = phone.execute(mine)
    phone.execute(later)
    work.office.execute(theirs)
    before = contents(work.office)
    assert list(work.synchronize()) == [write.outbox_id]
    assert contents(phone) == contents(work.office) != before


@pytest.mark.parametrize("restarts", [False, True])
def test_a_rejection_spreads_through_dependent_writes(work: Work, restarts: bool) -> None:
    phone = work.go_offline()
    first = phone.execute(EDIT)
    second = phone.execute_batch([CANCEL, OTHER_EDIT])[0]
    third = phone.execute("UPDATE job SET state = 'done' WHERE id = 'b'")
    phone.execute(NEW_JOB)
    work.office.execute(THEIR_EDIT)
    if restarts:
        work.restart()
    assert work.synchronize() == {
        first.outbox_id: CONFLICT,
        second.outbox_id: DEPENDENCY,
        third.outbox_id: DEPENDENCY,
    }
    assert rows(work.office, "SELECT text FROM job ORDER BY id") == [
        ("theirs",),
        ("old",),
        ("new",),
    ]


def test_a_lost_answer_changes_no_outcome(work: Work) -> None:
    phone = work.go_offline()
    expected = {
        phone.execute(EDIT).outbox_id: CONFLICT,
        phone.execute(CANCEL).outbox_id: DEPENDENCY,
    }
    phone.execute("UPDATE job SET n = n + 1")
    phone.close()
    work.office.execute(THEIR_EDIT)
    directory = work.fleet.dir / work.name
    unanswered = shutil.copytree(directory, directory.with_suffix(".unanswered"))
    work.restart()
    assert work.synchronize() == expected
    work.phone.close()
    shutil.rmtree(directory)
    unanswered.rename(directory)
    # The first edit would now succeed.
    work.office.execute("UPDATE job SET text = 'old'")
    work.restart()
    assert (work.synchronize(), job(work.office)) == (expected, [("old", "open", 2)])


@pytest.mark.parametrize(
    "table",
    [
        "CREATE TABLE line(text)",
        """CREATE TABLE line(id INTEGER PRIMARY KEY, text);
        CREATE TABLE quorumlite_append_only AS SELECT 'line' AS name""",
    ],
    ids=["no key", "append-only"],
)
def test_an_equal_insert_without_a_key_is_another_row(work: Work, table: str) -> None:
    line = "INSERT INTO line(text) VALUES ('tea')"
    phone = work.go_offline(JOBS + table)
    bad = phone.outbox.add_batch([line, EDIT])
    phone.execute(line)
    work.office.execute(THEIR_EDIT)
    assert work.synchronize() == {bad: CONFLICT}
    assert rows(work.office, "SELECT text FROM line") == [("tea",)]


def test_a_row_is_not_doubled_after_its_deletion_was_rejected(work: Work) -> None:
    phone = work.go_offline("CREATE TABLE tag(name); INSERT INTO tag VALUES ('urgent')")
    delete = phone.execute("DELETE FROM tag")
    insert = phone.execute("INSERT INTO tag VALUES ('urgent')")
    work.office.execute("INSERT INTO tag VALUES ('paid')")
    assert work.synchronize() == {delete.outbox_id: CONFLICT, insert.outbox_id: DEPENDENCY}
    assert rows(work.office, "SELECT name FROM tag ORDER BY name") == [("paid",), ("urgent",)]


def test_a_write_after_the_rejection_does_not_depend_on_it(work: Work) -> None:
    write = work.go_offline().execute(EDIT)
    work.office.execute(THEIR_EDIT)
    work.synchronize()
    work.phone.execute_batch([CANCEL, "DELETE FROM job WHERE id = 'b'"])
    assert work.synchronize() == {write.outbox_id: CONFLICT}
    assert rows(work.office, "SELECT text, state FROM job") == [("theirs", "cancelled")]


@pytest.mark.parametrize("sales", [5, pytest.param(500, marks=pytest.mark.slow)])
def test_one_bad_sale_does_not_stop_the_others(work: Work, sales: int) -> None:
    schema = """
        CREATE TABLE product(id TEXT PRIMARY KEY, stock INTEGER, updated_at);
        CREATE TABLE sale(id PRIMARY KEY, product REFERENCES product);
        CREATE TABLE total(day PRIMARY KEY, amount);
        INSERT INTO product VALUES ('tea', 1000, NULL);
    """
    till = work.go_offline(schema + last_wins("*.updated_at"))

    def sale(key: int) -> list[str]:
        return [
            f"INSERT INTO sale VALUES ({key}, 'tea')",
            "UPDATE product SET stock = stock - 1, updated_at = datetime('now', 'subsec')",
            "INSERT INTO total VALUES ('Monday', 3) ON CONFLICT DO UPDATE SET amount = amount + 3",
        ]

    bad, *_ = [till.outbox.add_batch(sale(key)) for key in range(1 + sales)]
    work.office.execute_batch(sale(0))
    assert work.synchronize() == {bad: TAKEN}
    totals = "SELECT stock, amount, (SELECT count(*) FROM sale) FROM product, total"
    assert rows(work.office, totals) == [(999 - sales, 3 + 3 * sales, 1 + sales)]
