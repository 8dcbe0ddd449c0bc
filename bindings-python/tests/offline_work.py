"""An office and a phone that edit the same rows. The tests of a module share one server."""

import contextlib
import uuid
from collections.abc import Iterator

import pytest
import quorumlite
from conftest import Fleet

JOBS = """
    CREATE TABLE job(
        id TEXT PRIMARY KEY, text TEXT, state TEXT DEFAULT 'open', n INTEGER DEFAULT 1
    );
    INSERT INTO job(id, text) VALUES ('a', 'old'), ('b', 'old');
"""
FINDINGS = """
    CREATE TABLE finding(id TEXT PRIMARY KEY, job REFERENCES job ON DELETE CASCADE, text);
    INSERT INTO finding VALUES ('f', 'a', 'rust');
"""
EDIT = "UPDATE job SET text = 'mine' WHERE id = 'a'"
THEIR_EDIT = "UPDATE job SET text = 'theirs' WHERE id = 'a'"
CANCEL = "UPDATE job SET state = 'cancelled' WHERE id = 'a'"
DELETE = "DELETE FROM job WHERE id = 'a'"
CONFLICT = "OUTBOX_CONFLICT"
DEPENDENCY = "OUTBOX_DEPENDENCY"

type Rows = list[tuple[object, ...]]


def last_wins(name: str) -> str:
    return f"""
        CREATE TABLE quorumlite_last_wins(name TEXT PRIMARY KEY);
        INSERT INTO quorumlite_last_wins VALUES ('{name}');
    """


def rows(database: quorumlite.Database, sql: str) -> Rows:
    return [tuple(row) for row in database.query(sql)]


def job(database: quorumlite.Database) -> Rows:
    return rows(database, "SELECT text, state, n FROM job WHERE id = 'a'")


def contents(database: quorumlite.Database) -> dict[str, Rows]:
    names = "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = 'table'"
    tables = [row[0].replace('"', '""') for row in database.query(names)]
    return {name: sorted(rows(database, f'SELECT * FROM "{name}"'), key=repr) for name in tables}


class Work:
    """A database of its own, and a phone whose token names only that one."""

    phone: quorumlite.Node

    def __init__(self, fleet: Fleet, stack: contextlib.ExitStack) -> None:
        self.fleet = fleet
        self.stack = stack
        self.name = uuid.uuid4().hex
        self.office = fleet.server.create_database(self.name)
        self.token = fleet.server.issue_token(self.name, rights="write", databases=[self.name])

    def go_offline(self, schema: str = JOBS) -> quorumlite.Node:
        self.office.execute_script(schema)
        return self._open()

    def restart(self) -> quorumlite.Node:
        self.phone.close()
        return self._open()

    def _open(self) -> quorumlite.Node:
        phone = self.fleet.device(self.name, self.token, offline_writes=True)
        self.phone = self.stack.enter_context(phone)
        phone.suspend()
        return phone

    def synchronize(self) -> dict[int, str]:
        """Connects the phone for a moment. Returns the code of each rejected write."""
        self.phone.resume()
        self.phone.outbox.flush()
        self.phone.query("SELECT 1", consistency="linearizable")
        self.phone.suspend()
        return {write.id: write.error.code for write in self.phone.outbox.rejected()}


@pytest.fixture(scope="module")
def shared_fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    fleet = Fleet(tmp_path_factory.mktemp("fleet"))
    yield fleet
    fleet.server.close()


@pytest.fixture
def work(shared_fleet: Fleet) -> Iterator[Work]:
    with contextlib.ExitStack() as stack:
        yield Work(shared_fleet, stack)
