"""An offline write does on the cluster what it did on the device, or it is rejected."""

import pytest
import quorumlite
from offline_work import (
    CANCEL,
    CONFLICT,
    DELETE,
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

VIEW = """
    CREATE VIEW jobs AS SELECT * FROM job;
    CREATE TRIGGER edit INSTEAD OF UPDATE ON jobs
    BEGIN UPDATE job SET text = new.text, state = new.state WHERE id = old.id; END;
"""
COUNTS_EDITS = """
    CREATE TRIGGER count AFTER UPDATE OF text, state ON job
    BEGIN UPDATE job SET n = n + 1 WHERE id = new.id; END;
"""
STAMPS = """
    CREATE TRIGGER added AFTER INSERT ON job BEGIN UPDATE job SET n = 7 WHERE id = new.id; END;
    CREATE TRIGGER edited AFTER UPDATE ON job BEGIN UPDATE job SET n = 8 WHERE id = new.id; END;
"""
ON_DELETE = "CREATE TRIGGER deleted AFTER DELETE ON job BEGIN SELECT 1; END;"
NO_KEY = "CREATE TABLE line(text, n); INSERT INTO line VALUES ('a', 1);"
COMPOSITE_KEY = """
    CREATE TABLE tag(job, name, color, PRIMARY KEY(name, job)) WITHOUT ROWID;
    INSERT INTO tag VALUES ('a', 'x', 'red'), ('a', 'y', 'red');
"""
ODD_NAMES = """
    CREATE TABLE "a ""b'"("the key" PRIMARY KEY, "select", "x.y");
    INSERT INTO "a ""b'" VALUES (x'00', 1, 1);
"""
ODD_EDIT = """UPDATE "a ""b'" SET [select] = 2"""
SEARCH = "CREATE VIRTUAL TABLE search USING fts5(text); INSERT INTO search VALUES ('old');"
PARTS = """
    CREATE TABLE part(id PRIMARY KEY, job REFERENCES job ON DELETE SET NULL);
    INSERT INTO part VALUES (1, 'a');
"""
NESTED_VIEWS = """
    CREATE VIEW inner_jobs AS SELECT id, text FROM job;
    CREATE TRIGGER add_inner INSTEAD OF INSERT ON inner_jobs
    BEGIN INSERT INTO job(id, text) VALUES (new.id, new.text); END;
    CREATE VIEW outer_jobs AS SELECT id, text FROM job;
    CREATE TRIGGER add_outer INSTEAD OF INSERT ON outer_jobs
    BEGIN INSERT OR REPLACE INTO inner_jobs VALUES (new.id, new.text); END;
"""
MANY_LINES = NO_KEY + "INSERT INTO line SELECT 'b', value FROM json_each('[1,2,3,4,5,6,7,8]');"
UPSERT = """
    INSERT INTO job(id, text) VALUES ('a', 'mine') ON CONFLICT DO UPDATE SET text = excluded.text
"""
COUNT = "INSERT INTO job(id, n) VALUES ('c', 1) ON CONFLICT DO UPDATE SET n = n + excluded.n"
REPLACE = "REPLACE INTO job(id, text) VALUES ('a', 'mine')"
WHOLE_ROW = "UPDATE job SET text = 'mine', state = 'open', n = 1 WHERE id = 'a'"
NEW_JOB = "INSERT INTO job(id, text) VALUES ('c', 'theirs')"
NEW_COLUMN = "ALTER TABLE job ADD note;"
A = "SELECT text, state, n FROM job WHERE id = 'a'"
C = "SELECT text, n FROM job WHERE id = 'c'"
MERGED = [("mine", "cancelled", 1)]

# The schema, the phone's write and the office's.
CONFLICTS = {
    "same column": (JOBS, EDIT, THEIR_EDIT),
    "deleted row": (JOBS, EDIT, DELETE),
    "version in the condition": (JOBS, f"{EDIT} AND n = 1", "UPDATE job SET n = 2"),
    "one row more": (JOBS, "UPDATE job SET n = 5 WHERE state <> 'done'", NEW_JOB),
    "one row fewer": (JOBS, "UPDATE job SET n = 5 WHERE state = 'open'", CANCEL),
    "another row": (
        JOBS,
        "UPDATE job SET n = 5 WHERE id = (SELECT max(id) FROM job)",
        NEW_JOB,
    ),
    "no row on the phone": (JOBS, "UPDATE job SET n = 5 WHERE id = 'c'", NEW_JOB),
    "claimed by both": (JOBS, f"{CANCEL} AND state = 'open'", CANCEL),
    "outdated column of a whole row": (JOBS, WHOLE_ROW, CANCEL),
    "value from another column": (JOBS, "UPDATE job SET text = state WHERE id = 'a'", CANCEL),
    "multiplication": (JOBS, "UPDATE job SET n = n * 2", "UPDATE job SET n = 2"),
    "number that is assigned": (JOBS, "UPDATE job SET n = 1 + 1", "UPDATE job SET n = 7"),
    "addition of another amount": (
        JOBS,
        "UPDATE job SET n = n + length(text) WHERE id = 'a'",
        THEIR_EDIT,
    ),
    "addition to a deleted row": (JOBS, "UPDATE job SET n = n + 1 WHERE id = 'a'", DELETE),
    "only the case differs": (
        "CREATE TABLE job(id PRIMARY KEY, text COLLATE NOCASE); INSERT INTO job VALUES ('a', 'x')",
        EDIT,
        "UPDATE job SET text = 'X'",
    ),
    "upsert": (JOBS, UPSERT, THEIR_EDIT),
    "upsert of a deleted row": (JOBS, UPSERT, DELETE),
    "upsert of a row that both create": (JOBS, UPSERT.replace("'a'", "'c'"), NEW_JOB),
    "replace": (JOBS, REPLACE, CANCEL),
    "replace of a deleted row": (JOBS, REPLACE, DELETE),
    "replace of a row that both create": (JOBS, REPLACE.replace("'a'", "'c'"), NEW_JOB),
    "replace through a unique column": (
        "CREATE TABLE person(id PRIMARY KEY, mail UNIQUE ON CONFLICT REPLACE)",
        "INSERT INTO person VALUES ('mine', 'ann@example.org')",
        "INSERT INTO person VALUES ('theirs', 'ann@example.org')",
    ),
    "replace through a collation": (
        "CREATE TABLE person(id PRIMARY KEY, mail, UNIQUE(mail COLLATE NOCASE))",
        "REPLACE INTO person VALUES ('mine', 'ann@example.org')",
        "INSERT INTO person VALUES ('theirs', 'ANN@example.org')",
    ),
    "replace through an expression": (
        "CREATE TABLE person(id PRIMARY KEY, mail); CREATE UNIQUE INDEX a ON person(lower(mail))",
        "REPLACE INTO person VALUES ('mine', 'ann@example.org')",
        "INSERT INTO person VALUES ('theirs', 'ANN@example.org')",
    ),
    "replace of an integer key": (
        "CREATE TABLE item(id INTEGER PRIMARY KEY, n); INSERT INTO item VALUES (1, 1)",
        "REPLACE INTO item VALUES ('1', 2)",
        "UPDATE item SET n = 3",
    ),
    "replace of a row to which its table refers": (
        JOBS + "ALTER TABLE job ADD up REFERENCES job ON DELETE SET NULL;"
        "UPDATE job SET up = 'a' WHERE id = 'b'",
        REPLACE,
        THEIR_EDIT,
    ),
    "replace beside a trigger that inserts first": (
        JOBS + "CREATE TRIGGER first BEFORE INSERT ON job WHEN new.id = 'a'"
        "BEGIN INSERT INTO job(id) VALUES ('b') ON CONFLICT DO NOTHING; END",
        REPLACE,
        THEIR_EDIT,
    ),
    "replace of a key from a default": (
        "CREATE TABLE job(id NOT NULL DEFAULT 'a' PRIMARY KEY, text);"
        "INSERT INTO job VALUES ('a', 'old')",
        "REPLACE INTO job VALUES (NULL, 'mine')",
        THEIR_EDIT,
    ),
    "edit of a deleted row that a cascade changes too": (
        JOBS + "ALTER TABLE job ADD up REFERENCES job ON UPDATE CASCADE;"
        "UPDATE job SET up = 'a' WHERE id = 'b'",
        "UPDATE job SET id = iif(id = 'a', 'c', id), text = 'mine'",
        "DELETE FROM job WHERE id = 'b'",
    ),
    "update that replaces": (JOBS, "UPDATE OR REPLACE job SET id = 'a' WHERE id = 'b'", THEIR_EDIT),
    "replace beside a trigger that fires itself": (JOBS + STAMPS, REPLACE, THEIR_EDIT),
    "replace beside a delete trigger": (JOBS + ON_DELETE, REPLACE, THEIR_EDIT),
    "view": (JOBS + VIEW, EDIT.replace("job", "jobs"), THEIR_EDIT),
    "delete of an edited row": (JOBS, DELETE, THEIR_EDIT),
    "delete of all rows": (JOBS, "DELETE FROM job", NEW_JOB),
    "delete that spares a row": (JOBS, "DELETE FROM job WHERE state = 'open'", CANCEL),
    "cascade to an edited row": (JOBS + FINDINGS, DELETE, "UPDATE finding SET text = 'leak'"),
    "cascade to a new row": (JOBS + FINDINGS, DELETE, "INSERT INTO finding VALUES ('g', 'a', '')"),
    "ignored insert": (JOBS, "INSERT OR IGNORE INTO job(id, text) VALUES ('c', 'mine')", NEW_JOB),
    "insert of other values": (
        JOBS,
        "INSERT INTO job(id, text) SELECT 'c', text FROM job WHERE id = 'a'",
        THEIR_EDIT,
    ),
    "composite key": (
        COMPOSITE_KEY,
        "UPDATE tag SET color = 'blue' WHERE name = 'x'",
        "UPDATE tag SET color = 'green' WHERE name = 'x'",
    ),
    "odd names": (ODD_NAMES, ODD_EDIT, ODD_EDIT.replace("2", "3")),
    "no key, other column": (NO_KEY, "UPDATE line SET text = 'b'", "UPDATE line SET n = 2"),
    "no key, second equal row": (NO_KEY, "DELETE FROM line", "INSERT INTO line VALUES ('a', 1)"),
    "no key, insert that is skipped beside an equal row": (
        JOBS + NO_KEY,
        "INSERT INTO line SELECT id, n FROM job WHERE id = 'a' AND state = 'open'",
        CANCEL,
    ),
    "no key, delete of many that spares a row": (
        JOBS + MANY_LINES,
        "DELETE FROM line WHERE text IN (SELECT id FROM job WHERE state = 'open')",
        "UPDATE job SET state = 'done' WHERE id = 'b'",
    ),
    "counter in a deleted row": (JOBS, COUNT.replace("'c'", "'a'"), DELETE),
    "toggle": (JOBS, "UPDATE job SET n = 1 - n", "UPDATE job SET n = 0"),
    "replace through two views": (
        JOBS + NESTED_VIEWS,
        "INSERT INTO outer_jobs VALUES ('a', 'mine')",
        THEIR_EDIT,
    ),
    "child that has moved": (JOBS + PARTS, DELETE, "UPDATE part SET job = 'b'"),
    "virtual table": (SEARCH, "UPDATE search SET text = 'mine'", "DELETE FROM search"),
    "last-wins is another column": (JOBS + last_wins("job.state"), EDIT, THEIR_EDIT),
    "last-wins is another table": (JOBS + last_wins("finding.*"), EDIT, THEIR_EDIT),
    "last-wins, deleted row": (JOBS + last_wins("*.*"), EDIT, DELETE),
    "last-wins, delete of an edited row": (JOBS + last_wins("*.*"), DELETE, THEIR_EDIT),
    "delete of a value in a new column": (JOBS, DELETE, NEW_COLUMN + "UPDATE job SET note = 'x'"),
    "replace of a value in a new column": (JOBS, REPLACE, NEW_COLUMN + "UPDATE job SET note = 'x'"),
}

# The schema, the phone's write, the office's, a query and its rows afterwards.
MERGES = {
    "different columns": (JOBS, EDIT, CANCEL, A, MERGED),
    "same value": (JOBS, EDIT, EDIT, A, [("mine", "open", 1)]),
    "column that keeps its value": (
        JOBS,
        "UPDATE job SET text = coalesce('mine', text), state = coalesce(NULL, state)",
        CANCEL,
        A,
        MERGED,
    ),
    "condition that still holds": (JOBS, f"{EDIT} AND state <> 'done'", CANCEL, A, MERGED),
    "whole row": (JOBS, WHOLE_ROW, NEW_JOB, A, [("mine", "open", 1)]),
    "subtraction": (
        JOBS,
        "UPDATE job SET text = 'mine', n = n - 1 WHERE id = 'a'",
        "UPDATE job SET n = 10",
        A,
        [("mine", "open", 9)],
    ),
    "addition that rounds": (
        JOBS + "UPDATE job SET n = 10.1",
        "UPDATE job SET n = n + 0.1",
        "UPDATE job SET n = 1234.56",
        A,
        [("old", "open", 1234.56 + 0.1)],
    ),
    "addition to NULL": (
        JOBS + "UPDATE job SET n = NULL",
        "UPDATE job SET n = coalesce(n, 0) + 1",
        "UPDATE job SET n = 4",
        A,
        [("old", "open", 5)],
    ),
    "counter that both create": (JOBS, COUNT, COUNT, C, [(None, 2)]),
    "counter that exists": (JOBS + COUNT, COUNT, COUNT, C, [(None, 3)]),
    "counter that was deleted": (JOBS + COUNT, COUNT, "DELETE FROM job", C, [(None, 1)]),
    "upsert": (JOBS, UPSERT, CANCEL, A, MERGED),
    "replace": (JOBS, REPLACE, NEW_JOB, A, [("mine", "open", 1)]),
    "replace beside a trigger that fires itself": (
        JOBS + STAMPS,
        REPLACE,
        NEW_JOB,
        A,
        [("mine", "open", 8)],
    ),
    "update that could replace": (
        JOBS + STAMPS,
        "UPDATE OR REPLACE job SET id = 'a', text = 'mine' WHERE id = 'a'",
        CANCEL,
        A,
        [("mine", "cancelled", 8)],
    ),
    "equal upsert of a row with further values": (
        JOBS,
        UPSERT.replace("'a'", "'c'"),
        "INSERT INTO job VALUES ('c', 'mine', 'done', 5)",
        C,
        [("mine", 5)],
    ),
    "ignored insert of a row with further values": (
        JOBS,
        "INSERT OR IGNORE INTO job(id) VALUES ('c')",
        NEW_JOB,
        C,
        [("theirs", 1)],
    ),
    "replace with equal values": (JOBS, REPLACE, EDIT, A, [("mine", "open", 1)]),
    "view": (JOBS + VIEW, EDIT.replace("job", "jobs"), CANCEL, A, MERGED),
    "trigger": (JOBS + COUNTS_EDITS, EDIT, CANCEL, A, [("mine", "cancelled", 3)]),
    "upsert and trigger": (JOBS + COUNTS_EDITS, UPSERT, CANCEL, A, [("mine", "cancelled", 3)]),
    "deleted by both": (JOBS + FINDINGS, DELETE, DELETE, A, []),
    "deleted by both, with a child": (JOBS + PARTS, DELETE, DELETE, A, []),
    "deleted by both in a virtual table": (
        SEARCH,
        "DELETE FROM search",
        "DELETE FROM search",
        "SELECT * FROM search",
        [],
    ),
    "no key, many deleted by both": (
        MANY_LINES,
        "DELETE FROM line WHERE text = 'b'",
        "DELETE FROM line WHERE text = 'b'",
        "SELECT * FROM line",
        [("a", 1)],
    ),
    "no key, equal insert that a constraint ignores": (
        "CREATE TABLE tag(name UNIQUE)",
        "INSERT OR IGNORE INTO tag VALUES ('x')",
        "INSERT INTO tag VALUES ('x')",
        "SELECT * FROM tag",
        [("x",)],
    ),
    "cascade to a deleted row": (JOBS + FINDINGS, DELETE, "DELETE FROM finding", A, []),
    "equal insert": (JOBS, NEW_JOB + " ON CONFLICT DO NOTHING", NEW_JOB, C, [("theirs", 1)]),
    "new key": (JOBS, "UPDATE job SET id = 'c' WHERE id = 'a'", THEIR_EDIT, C, [("theirs", 1)]),
    "generated column": (
        JOBS + "ALTER TABLE job ADD title AS (text || state)",
        EDIT,
        CANCEL,
        "SELECT title FROM job WHERE id = 'a'",
        [("minecancelled",)],
    ),
    "composite key": (
        COMPOSITE_KEY,
        "UPDATE tag SET color = 'blue' WHERE name = 'x'",
        "UPDATE tag SET color = 'green' WHERE name = 'y'",
        "SELECT color FROM tag ORDER BY name",
        [("blue",), ("green",)],
    ),
    "odd names": (
        ODD_NAMES,
        ODD_EDIT,
        ODD_EDIT.replace("select", "x.y"),
        """SELECT * FROM "a ""b'" """,
        [(b"\0", 2, 2)],
    ),
    "no key, other rowid": (
        NO_KEY,
        "UPDATE line SET text = 'b'",
        "UPDATE line SET rowid = 9",
        "SELECT * FROM line",
        [("b", 1)],
    ),
    "no key, addition": (
        NO_KEY,
        "UPDATE line SET n = n + 1",
        "UPDATE line SET n = 5",
        "SELECT * FROM line",
        [("a", 6)],
    ),
    "virtual table": (
        SEARCH,
        "INSERT INTO search VALUES ('mine')",
        "INSERT INTO search VALUES ('theirs')",
        "SELECT text FROM search('mine OR theirs') ORDER BY text",
        [("mine",), ("theirs",)],
    ),
    **{
        f"last-wins {name}": (JOBS + last_wins(name), EDIT, THEIR_EDIT, A, [("mine", "open", 1)])
        for name in ("job.text", "*.text", "job.*", "*.*", "JOB.Text")
    },
    "last-wins column of a deleted row": (JOBS + last_wins("job.text"), DELETE, THEIR_EDIT, A, []),
    "new column": (JOBS, EDIT, NEW_COLUMN + "UPDATE job SET note = 'x';" + CANCEL, A, MERGED),
    "insert beside a new column": (JOBS, NEW_JOB, NEW_COLUMN, C, [("theirs", 1)]),
    "delete beside a new column": (JOBS, DELETE, "ALTER TABLE job ADD note DEFAULT 'x'", A, []),
    "another column is dropped": (
        JOBS + NEW_COLUMN,
        EDIT,
        "ALTER TABLE job DROP note;" + CANCEL,
        A,
        MERGED,
    ),
    "insert beside a dropped column": (
        JOBS,
        NEW_JOB,
        "ALTER TABLE job DROP state",
        C,
        [("theirs", 1)],
    ),
    "delete beside a dropped column": (
        JOBS + NEW_COLUMN,
        DELETE,
        "ALTER TABLE job DROP note",
        A,
        [],
    ),
    "rebuilt table": (
        JOBS,
        EDIT,
        f"""
        CREATE TABLE next(n, state, text, id TEXT PRIMARY KEY) WITHOUT ROWID;
        INSERT INTO next SELECT n, state, text, id FROM job;
        DROP TABLE job; ALTER TABLE next RENAME TO job; {CANCEL}
        """,
        A,
        MERGED,
    ),
}


@pytest.mark.parametrize("case", CONFLICTS)
def test_a_write_with_another_effect_is_rejected(work: Work, case: str) -> None:
    schema, mine, theirs = CONFLICTS[case]
    write = work.go_offline(schema).execute(mine)
    work.office.execute_script(theirs)
    before = contents(work.office)
    assert work.synchronize() == {write.outbox_id: CONFLICT}
    assert contents(work.phone) == contents(work.office) == before


@pytest.mark.parametrize("case", MERGES)
def test_a_write_that_overwrites_nothing_unseen_is_applied(work: Work, case: str) -> None:
    schema, mine, theirs, query, expected = MERGES[case]
    work.go_offline(schema).execute(mine)
    work.office.execute_script(theirs)
    assert work.synchronize() == {}
    assert rows(work.phone, query) == rows(work.office, query) == expected


def test_a_phone_does_not_conflict_with_itself(work: Work) -> None:
    phone = work.go_offline(JOBS + FINDINGS + COUNTS_EDITS + VIEW)
    for sql in (NEW_JOB, EDIT, UPSERT, COUNT, CANCEL, REPLACE, "UPDATE jobs SET text = random()"):
        phone.execute(sql)
    phone.execute_many("UPDATE job SET text = ? WHERE id = 'b'", [["first"], ["second"]])
    phone.execute_batch(["UPDATE job SET state = datetime('now', 'subsec')", DELETE])
    shown = contents(phone)
    assert (work.synchronize(), contents(work.office)) == ({}, shown)


def test_a_conflict_rejects_its_whole_transaction(work: Work) -> None:
    with work.go_offline().transaction() as transaction:
        transaction.execute(NEW_JOB)
        write = transaction.execute(EDIT)
    work.office.execute(THEIR_EDIT)
    assert work.synchronize() == {write.outbox_id: CONFLICT}
    assert rows(work.office, "SELECT text FROM job ORDER BY id") == [("theirs",), ("old",)]


def test_a_statement_that_a_savepoint_undoes_is_not_compared(work: Work) -> None:
    with work.go_offline().session() as session:
        for sql in ("BEGIN", "SAVEPOINT s", EDIT, "ROLLBACK TO s", CANCEL, "COMMIT"):
            session.execute(sql)
    work.office.execute(THEIR_EDIT)
    assert (work.synchronize(), job(work.office)) == ({}, [("theirs", "cancelled", 1)])


def test_a_replace_that_needs_recursive_triggers_names_them(work: Work) -> None:
    phone = work.go_offline(JOBS + STAMPS + ON_DELETE)
    with pytest.raises(quorumlite.Error, match="recursive_triggers"):
        phone.execute(REPLACE)
    assert phone.outbox.pending() == []


def test_a_token_cannot_declare_a_column_last_wins(work: Work) -> None:
    phone = work.go_offline(JOBS + last_wins("job.n"))
    with pytest.raises(quorumlite.ForbiddenError):
        phone.execute("INSERT INTO quorumlite_last_wins VALUES ('*.*')")


def insert_numbers(count: int, select: str) -> str:
    numbers = f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count})"
    return f"{numbers} INSERT INTO message SELECT {select} FROM n"


MESSAGES = "CREATE TABLE message(chat, id, text, PRIMARY KEY(chat, id)) WITHOUT ROWID;"
MESSAGE_COUNT = "SELECT count(*) FROM message"


@pytest.mark.slow
def test_a_write_beside_many_rows_with_the_same_first_key_column(work: Work) -> None:
    phone = work.go_offline(MESSAGES + insert_numbers(520_000, "'team', printf('%036d', i), 'old'"))
    phone.execute("INSERT INTO message VALUES ('team', uuid7(), 'mine')")
    assert phone.query_value(MESSAGE_COUNT) == 520_001
    assert (work.synchronize(), work.office.query_value(MESSAGE_COUNT)) == ({}, 520_001)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "select"),
    [(500_001, "1, i, ''"), (257, "1, i, zeroblob(1 << 20)"), (13, "zeroblob(1 << 20), i, ''")],
    ids=["rows", "values", "keys"],
)
def test_a_write_that_changes_too_much_stores_nothing(work: Work, count: int, select: str) -> None:
    phone = work.go_offline(MESSAGES)
    with pytest.raises(quorumlite.BusyError) as refused:
        phone.execute(insert_numbers(count, select))
    assert refused.value.code == "BUSY_COMMAND_TOO_LARGE"
    assert (phone.outbox.pending(), phone.query_value(MESSAGE_COUNT)) == ([], 0)


@pytest.mark.slow
@pytest.mark.release
def test_a_write_of_the_most_rows_is_applied(work: Work) -> None:
    work.go_offline(MESSAGES).execute(insert_numbers(500_000, "1, i, ''"))
    assert (work.synchronize(), work.office.query_value(MESSAGE_COUNT)) == ({}, 500_000)
