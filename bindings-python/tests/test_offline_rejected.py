"""A rejected write keeps what its user typed, and can be applied again."""

import time

import pytest
import quorumlite
from conftest import RunPython, check
from offline_work import (
    CANCEL,
    CONFLICT,
    DELETE,
    EDIT,
    FINDINGS,
    JOBS,
    THEIR_EDIT,
    Work,
    job,
    rows,
)

OLD = {"id": "a", "text": "old", "state": "open", "n": 1}
NEW_JOB = "INSERT INTO job(id, text) VALUES ('c', 'mine')"
THEIR_JOB = NEW_JOB.replace("mine", "theirs")
COUNT = "INSERT INTO job(id, n) VALUES ('c', 1) ON CONFLICT DO UPDATE SET n = n + 1"


def reject(work: Work, mine: list[str], theirs: str, schema: str = JOBS) -> quorumlite.OutboxWrite:
    work.go_offline(schema).execute_batch(mine)
    work.office.execute_script(theirs)
    work.synchronize()
    [write] = work.phone.outbox.rejected()
    return write


def values(write: quorumlite.OutboxWrite) -> list[tuple[object, ...]]:
    return [(row.table, list(row.key), row.seen, row.wanted, row.found) for row in write.rows]


def test_a_rejected_edit_has_its_cause_its_times_and_its_values(work: Work) -> None:
    start_ms = time.time_ns() // 1_000_000
    write = reject(work, [EDIT], THEIR_EDIT)
    assert start_ms <= write.added_at_ms <= write.rejected_at_ms <= time.time() * 1000
    assert (write.error.code, write.error.retryable) == (CONFLICT, False)
    assert isinstance(write.error, quorumlite.ConflictError)
    texts = [{"id": "a", "text": text} for text in ("old", "mine", "theirs")]
    assert values(write) == [("job", ["id"], *texts)]


def test_a_pending_write_has_no_rejection(work: Work) -> None:
    work.go_offline().execute(EDIT)
    [write] = work.phone.outbox.pending()
    assert (write.error, write.rejected_at_ms, len(write.rows)) == (None, None, 0)


def test_a_rejected_insert_has_the_values_that_it_computed(work: Work) -> None:
    write = reject(work, ["INSERT INTO job(id, text) SELECT 'c', upper('mine')"], THEIR_JOB)
    wanted, found = (OLD | {"id": "c", "text": text} for text in ("MINE", "theirs"))
    assert values(write) == [("job", ["id"], None, wanted, found)]


def test_a_rejected_delete_lists_the_rows_of_its_cascade(work: Work) -> None:
    write = reject(work, [DELETE], THEIR_EDIT, JOBS + FINDINGS)
    finding = {"id": "f", "job": "a", "text": "rust"}
    assert sorted(values(write)) == [
        ("finding", ["id"], finding, None, finding),
        ("job", ["id"], OLD, None, OLD | {"text": "theirs"}),
    ]


def test_the_found_values_follow_the_confirmed_row(work: Work) -> None:
    def found() -> object:
        return work.phone.outbox.rejected()[0].rows[0].found

    reject(work, [EDIT], THEIR_EDIT)
    work.phone.execute("UPDATE job SET text = 'later' WHERE id = 'a'")
    assert found() == {"id": "a", "text": "theirs"}
    work.synchronize()
    assert found() == {"id": "a", "text": "later"}
    for change, expected in [
        ("ALTER TABLE job DROP text", {"id": "a", "text": None}),
        (DELETE, None),
        ("DROP TABLE job", None),
    ]:
        work.office.execute(change)
        work.synchronize()
        assert found() == expected


def test_values_of_every_type_survive_restarts(work: Work) -> None:
    typed = {"id": b"\0\xff", "a": -(2**63), "b": 0.1, "c": "é\0'", "d": None}
    phone = work.go_offline("CREATE TABLE v(id PRIMARY KEY, a, b, c, d)")
    phone.execute("INSERT INTO v VALUES (:id, :a, :b, :c, :d)", typed)
    work.office.execute("INSERT INTO v(id) VALUES (x'00ff')")
    work.restart()
    work.synchronize()
    [before] = work.phone.outbox.rejected()
    [after] = work.restart().outbox.rejected()
    assert (after.rows[0].wanted, after.rejected_at_ms) == (typed, before.rejected_at_ms)
    work.phone.outbox.apply_again(after.id)
    assert (work.synchronize(), rows(work.office, "SELECT * FROM v")) == ({}, [(*typed.values(),)])


def test_another_process_writes_and_resolves(work: Work, run_python: RunPython) -> None:
    script = """
        import sys, quorumlite
        with quorumlite.open(sys.argv[1], database=sys.argv[2], offline_writes=True) as node:
            assert not node.is_owner
            for write in node.outbox.rejected():
                [row] = write.rows
                print(row.seen["text"], row.wanted["text"], row.found["text"])
                node.outbox.apply_again(write.id)
            node.execute(sys.argv[3])
    """

    def run(sql: str) -> str:
        return check(run_python(script, work.fleet.dir / work.name, work.name, sql))

    work.go_offline()
    run(EDIT)
    work.office.execute(THEIR_EDIT)
    assert list(work.synchronize().values()) == [CONFLICT]
    assert run(CANCEL) == "old mine theirs\n"
    assert (work.synchronize(), job(work.office)) == ({}, [("mine", "cancelled", 1)])


def test_applying_again_replaces_the_rejected_write_with_a_pending_one(work: Work) -> None:
    write = reject(work, [EDIT], THEIR_EDIT)
    outbox = work.phone.outbox
    again = outbox.apply_again(write.id)
    assert ([it.id for it in outbox.pending()], outbox.rejected()) == ([again], [])
    assert job(work.phone) == [("mine", "open", 1)]
    for other in (write.id, again, again + 1000):
        with pytest.raises(quorumlite.ConfigError):
            outbox.apply_again(other)
    # The user has not seen this edit either.
    work.office.execute("UPDATE job SET text = 'newer' WHERE id = 'a'")
    assert work.synchronize() == {again: CONFLICT}


A = "SELECT text, state, n FROM job WHERE id = 'a'"
C = "SELECT text, n FROM job WHERE id = 'c'"
# What the schema has beside the jobs, the phone's batch, the office's write, a query and its rows.
AGAIN = {
    "only the changed columns": (
        "",
        ["UPDATE job SET text = 'mine', state = 'open', n = 1 WHERE id = 'a'"],
        CANCEL,
        A,
        [("mine", "cancelled", 1)],
    ),
    "only the changed columns of a replace": (
        "",
        ["REPLACE INTO job(id, text) VALUES ('a', 'mine')"],
        CANCEL,
        A,
        [("mine", "cancelled", 1)],
    ),
    "no changed column": (
        "",
        ["UPDATE job SET state = 'open' WHERE id = 'a'"],
        CANCEL,
        A,
        [("old", "cancelled", 1)],
    ),
    "without its condition": (
        "",
        [f"{EDIT} AND n = 1"],
        "UPDATE job SET n = 2",
        A,
        [("mine", "open", 2)],
    ),
    "only the rows that the user saw": (
        "",
        ["UPDATE job SET n = 5"],
        THEIR_JOB,
        "SELECT n FROM job ORDER BY id",
        [(5,), (5,), (1,)],
    ),
    "addition": (
        "",
        ["UPDATE job SET text = 'mine', n = n + 2 WHERE id = 'a'"],
        "UPDATE job SET text = 'theirs', n = 10",
        A,
        [("mine", "open", 12)],
    ),
    "counter": ("", [EDIT, COUNT], f"{THEIR_EDIT}; {COUNT}; {COUNT}", C, [(None, 3)]),
    "counter in somebody's row": (
        "",
        [EDIT, COUNT],
        f"{THEIR_EDIT}; {THEIR_JOB}",
        C,
        [("theirs", 2)],
    ),
    "all named columns of an upsert": (
        "",
        ["INSERT INTO job(id, text, n) VALUES ('c', 'mine', 3) ON CONFLICT DO UPDATE SET n = 3"],
        THEIR_JOB,
        C,
        [("mine", 3)],
    ),
    "only the named columns of an insert": (
        "",
        [NEW_JOB + " ON CONFLICT DO NOTHING"],
        "INSERT INTO job VALUES ('c', 'theirs', 'done', 5)",
        C,
        [("mine", 5)],
    ),
    "insert beside a dropped column": (
        "ALTER TABLE job ADD note;",
        [NEW_JOB, EDIT],
        f"{THEIR_EDIT}; ALTER TABLE job DROP note",
        C,
        [("mine", 1)],
    ),
    "toggle": ("", ["UPDATE job SET n = 1 - n"], "UPDATE job SET n = 0", A, [("old", "open", 0)]),
    "no row on the phone": ("", ["DELETE FROM job WHERE id = 'c'"], THEIR_JOB, C, [("theirs", 1)]),
    "child that has moved": (
        FINDINGS,
        [DELETE],
        "UPDATE finding SET job = 'b'",
        "SELECT job.id, finding.id FROM job, finding",
        [("b", "f")],
    ),
    "child of a replaced row that has moved": (
        FINDINGS,
        ["REPLACE INTO job(id, text) VALUES ('a', 'mine')"],
        "UPDATE finding SET job = 'b'",
        "SELECT job.text, finding.job FROM job, finding WHERE job.id = 'a'",
        [("mine", "b")],
    ),
    "replace of two rows": (
        "UPDATE job SET n = 2 WHERE id = 'b'; CREATE UNIQUE INDEX one ON job(n);",
        ["REPLACE INTO job(id, text, n) VALUES ('a', 'mine', 2)"],
        THEIR_EDIT,
        "SELECT id, text, n FROM job",
        [("a", "mine", 2)],
    ),
    "branch that has moved": (
        "CREATE TABLE tree(id PRIMARY KEY, parent REFERENCES tree ON DELETE CASCADE);"
        "INSERT INTO tree VALUES (1, NULL), (2, 1), (3, 2), (4, 1), (5, NULL);",
        ["DELETE FROM tree WHERE id = 1"],
        "UPDATE tree SET parent = 5 WHERE id = 2",
        "SELECT id FROM tree ORDER BY id",
        [(2,), (3,), (5,)],
    ),
    "insert": ("", [NEW_JOB, EDIT], THEIR_EDIT, C, [("mine", 1)]),
    "insert of a key that is taken": (
        FINDINGS,
        [NEW_JOB],
        f"{THEIR_JOB}; UPDATE finding SET job = 'c'",
        "SELECT job.text, finding.text FROM job JOIN finding ON job = job.id",
        [("mine", "rust")],
    ),
    "delete": (
        FINDINGS,
        [DELETE],
        THEIR_EDIT,
        "SELECT id FROM job UNION SELECT id FROM finding",
        [("b",)],
    ),
    "new key with a cascade": (
        "CREATE TABLE part(id PRIMARY KEY, job REFERENCES job ON UPDATE CASCADE);"
        "INSERT INTO part VALUES (1, 'a');",
        ["UPDATE job SET id = 'c', text = 'mine' WHERE id = 'a'"],
        THEIR_EDIT,
        "SELECT job, text FROM part JOIN job ON job = job.id",
        [("c", "mine")],
    ),
    "equal rows without a key": (
        "CREATE TABLE line(n); INSERT INTO line VALUES (1), (1);",
        [EDIT, "UPDATE line SET n = n + 1"],
        THEIR_EDIT,
        "SELECT sum(n) FROM line",
        [(4,)],
    ),
    "append-only and virtual tables": (
        """
        CREATE TABLE log(id INTEGER PRIMARY KEY, text);
        CREATE TABLE quorumlite_append_only AS SELECT 'log' AS name;
        CREATE VIRTUAL TABLE search USING fts5(text);
        """,
        [EDIT, "INSERT INTO log(text) VALUES ('x')", "INSERT INTO search VALUES ('y')"],
        THEIR_EDIT,
        "SELECT log.text, search.text FROM log, search",
        [("x", "y")],
    ),
}


@pytest.mark.parametrize("case", AGAIN)
def test_applying_again_writes_what_the_user_changed(work: Work, case: str) -> None:
    schema, mine, theirs, query, expected = AGAIN[case]
    write = reject(work, mine, theirs, JOBS + schema)
    work.phone.outbox.apply_again(write.id)
    assert rows(work.phone, query) == expected
    assert (work.synchronize(), rows(work.office, query)) == ({}, expected)


@pytest.mark.parametrize(
    ("theirs", "code"),
    [
        (DELETE, CONFLICT),
        ("ALTER TABLE job RENAME text TO title", "SQLITE_ERROR"),
        (
            "UPDATE job SET text = 'mine' WHERE id = 'b'; CREATE UNIQUE INDEX one ON job(text)",
            "SQLITE_CONSTRAINT_UNIQUE",
        ),
    ],
    ids=["deleted row", "renamed column", "constraint"],
)
def test_a_write_that_cannot_be_applied_again_stays(work: Work, theirs: str, code: str) -> None:
    write = reject(work, [EDIT], theirs)
    with pytest.raises(quorumlite.Error) as failed:
        work.phone.outbox.apply_again(write.id)
    assert failed.value.code == code
    [kept] = work.phone.outbox.rejected()
    assert (kept.id, values(kept), work.phone.outbox.pending()) == (write.id, values(write), [])


def test_a_member_applies_the_sql_again(node: quorumlite.Node) -> None:
    node.execute("INSERT INTO t VALUES (1, 'taken')")
    write_id = node.outbox.add("INSERT INTO t VALUES (1, 'mine')")
    node.outbox.flush()
    assert len(node.outbox.rejected()[0].rows) == 0
    node.execute("DELETE FROM t")
    node.outbox.apply_again(write_id)
    node.outbox.flush()
    assert (rows(node, "SELECT * FROM t"), node.outbox.rejected()) == ([(1, "mine")], [])
