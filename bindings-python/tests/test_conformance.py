"""Every conformance case: standalone on disk and in memory, and through each of three nodes."""

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import quorumlite
from quorumlite.testing import Cluster

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests" / "conformance"))

import case_format

CASES = case_format.load()
NODE_IDS = ("n1", "n2", "n3")
TIMEOUT = 30.0
IDLE = 0.05

LEFT_OVER = (
    "SELECT type, name FROM sqlite_schema"
    " WHERE type IN ('table', 'view') AND substr(name, 1, length(:p)) = :p"
    " ORDER BY sql LIKE 'CREATE VIRTUAL%' DESC, rowid DESC"
)


def case_parameters(cases: list[case_format.Case]) -> list[object]:
    """The cases as pytest parameters; those that Python leaves out are marked with the reason."""
    return [
        pytest.param(
            case,
            id=case.name,
            marks=[pytest.mark.skip(reason=case.skip["python"])] if "python" in case.skip else [],
        )
        for case in cases
    ]


@pytest.fixture(scope="session")
def cluster() -> Iterator[dict[str, quorumlite.Node]]:
    with Cluster.start(timeout=TIMEOUT) as started:
        yield dict(zip(NODE_IDS, started.nodes, strict=True))


class Handles(ExitStack):
    """The objects that stay open between the steps of a case."""

    def __init__(self, node: quorumlite.Node, prefix: str) -> None:
        super().__init__()
        self.node = node
        self.session = self.enter_context(node.session())
        self.watch: quorumlite.Watch | None = None
        self.feed: quorumlite.Feed | None = None
        self.feed_name = f"{prefix}feed"
        self.position = 0
        self.phone: quorumlite.Node | None = None
        self.device, self.token = f"{prefix}device", ""
        self.prefix, self.database = prefix, f"{prefix}db/tenant"
        self.events: list[quorumlite.StatementEvent] = []

    def run_database(self, step: case_format.Step) -> str | None:
        """Runs a step that manages the case's database. Returns the mismatch, or None."""
        migrations = [migration(*each) for each in enumerate(step.options["migrations"], 1)]
        rows: list[tuple[object, ...]] = []
        match step.calls[0].sql:
            case "create":
                rows = [(self.node.create_database(self.database, migrations).name,)]
            case "migrate":
                seen: list[quorumlite.MigrationProgress] = []
                pattern = f"{self.prefix}db/*"
                count = self.node.migrate_databases(pattern, migrations, progress=seen.append)
                rows = [(count, *(now.database for now in seen))]
            case "list":
                rows = [(name,) for name in self.node.databases() if name.startswith(self.prefix)]
            case "has":
                rows = [(int(self.node.has_database(self.database)),)]
            case "drop":
                self.node.drop_database(self.database)
        return case_format.difference(step.outcomes[0], [], rows, 0, 0)

    def run_hook(self, step: case_format.Step) -> str | None:
        """Runs a step of the statement hook. Returns the mismatch, or None."""
        self.node.on_statement(self.events.append if step.calls[0].sql == "record" else None)
        assert all(event.duration > 0 for event in self.events)
        rows = [
            (event.sql, event.database, event.error and event.error.code) for event in self.events
        ]
        return case_format.difference(step.outcomes[0], [], rows, 0, 0)

    def run_watch(self, step: case_format.Step) -> str | None:
        """Runs a step of the live query. Returns the mismatch, or None."""
        if step.verb == "watch":
            if self.watch is not None:
                self.watch.close()
            call = step.calls[0]
            self.watch = self.enter_context(self.node.watch(call.sql, call.params))
        rows = self.watch.next(IDLE if step.idle else TIMEOUT)
        if (rows is None) != step.idle:
            return f"received {rows}"
        return None if rows is None else check_rows(step.outcomes[0], rows)

    def run_token(self, step: case_format.Step) -> str | None:
        """Runs a step of the token. Returns the mismatch, or None."""
        rows: list[tuple[object, ...]] = []
        match step.calls[0].sql:
            case "issue_read":
                self.token = self.node.issue_token(self.device)
            case "issue_write":
                self.token = self.node.issue_token(self.device, "write", 30 * 86_400)
            case "issue_read_only":
                self.token = self.node.issue_token(
                    self.device, "write", databases=[self.device], read_only=["main"]
                )
            case "update_rights":
                self.node.update_token(self.device, rights="read")
            case "update_databases":
                self.node.update_token(self.device, databases=["main"], read_only=[])
            case "revoke":
                self.node.revoke_token(self.device)
            case "list":
                listed = [info for info in self.node.tokens() if info.name == self.device]
                rows = [
                    (t.rights, t.expires_at_ms and t.expires_at_ms - t.issued_at_ms) for t in listed
                ]
            case "write":
                place, join = self.enter_context(TemporaryDirectory()), [self.node.status().address]
                with quorumlite.open(place, role="learner", join=join, token=self.token) as device:
                    device.execute(f"DELETE FROM {self.device}")
        return case_format.difference(step.outcomes[0], [], rows, 0, 0)

    def run_device(self, step: case_format.Step) -> str | None:
        """Runs a step of the device. Returns the mismatch, or None."""
        action = step.calls[0].sql
        if action == "open":
            place, join = self.enter_context(TemporaryDirectory()), [self.node.status().address]
            options = {"token": self.token, "offline_writes": True, "timeout": TIMEOUT}
            opened = quorumlite.open(place, role="learner", join=join, **options)
            self.phone = self.enter_context(opened)
        outbox = self.phone.outbox
        rows: list[tuple[object, ...]] = []
        match action:
            case "open" | "sync":
                self.phone.resume()
                outbox.flush()
                self.phone.query("SELECT 1", consistency="linearizable")
                self.phone.suspend()
                for write in outbox.rejected():
                    assert min(write.added_at_ms, write.rejected_at_ms) > 0
                    rows.append((write.error.code,))
            case "rejected":
                rows = [line for row in outbox.rejected()[0].rows for line in rejected_lines(row)]
            case "dismiss":
                outbox.dismiss(outbox.rejected()[0].id)
            case "apply_again":
                write_id = outbox.apply_again(outbox.rejected()[0].id)
                added = outbox.pending()[-1]
                assert (added.id, added.rejected_at_ms) == (write_id, None)
        return case_format.difference(step.outcomes[0], [], rows, 0, 0)

    def run_feed(self, step: case_format.Step) -> str | None:
        """Runs a step of the feed. Returns the mismatch, or None."""
        rows: list[tuple[object, ...]] = []
        match step.calls[0].sql:
            case "create":
                self.node.create_feed(self.feed_name, **step.options)
            case "drop":
                self.node.drop_feed(self.feed_name)
            case "list":
                rows = [(info.lag,) for info in self.node.feeds() if info.name == self.feed_name]
            case "open":
                if self.feed is not None:
                    self.feed.close()
                self.feed = self.enter_context(self.node.feed(self.feed_name))
            case "next":
                last = False
                while not last:
                    if (commit := self.feed.next(TIMEOUT)) is None:
                        return "no commit arrived"
                    rows += map(change_row, commit.changes)
                    self.position, last = commit.position, commit.last
            case "idle":
                if commit := self.feed.next(IDLE):
                    return f"received {commit}"
            case "writer":
                if (commit := self.feed.next(TIMEOUT)) is None:
                    return "no commit arrived"
                rows.append((commit.writer,))
            case "ack":
                self.feed.ack(self.position)
            case "ack_statement":
                self.node.execute(self.feed.ack_statement(self.position))
        return case_format.difference(step.outcomes[0], [], rows, 0, 0)


def migration(version: int, raw: dict[str, str]) -> quorumlite.Migration:
    work = raw.get("sql") or (lambda tx: tx.execute(raw["function"], [tx.database]))
    return quorumlite.Migration(version, "step", work)


def change_row(change: quorumlite.Change) -> tuple[object, ...]:
    """A change as the cases write it."""
    values = [row[name] for row in (change.before, change.after) if row for name in sorted(row)]
    return (change.op, change.table, change.old_rowid, change.new_rowid, *values)


def rejected_lines(row: quorumlite.OutboxRow) -> Iterator[tuple[object, ...]]:
    """A row of a rejected write as the cases write it."""
    yield (row.table, *row.key)
    for word, values in [("seen", row.seen), ("wanted", row.wanted), ("found", row.found)]:
        if values is not None:
            yield (word, *(values[name] for name in sorted(values)))


def check_rows(
    expected: case_format.Outcome, rows: quorumlite.Rows, affected: int = 0, rowid: int = 0
) -> str | None:
    """Returns how a result differs from the expected one, or None."""
    lines = [tuple(row) for row in rows]
    return case_format.difference(expected, list(rows.columns), lines, affected, rowid)


def run_step(
    node: quorumlite.Node,
    handles: Handles,
    step: case_format.Step,
    consistency: str | None = None,
) -> str | None:
    """Runs one step on a node. Returns the mismatch, or None."""
    difference = run_call(node, handles, step, consistency)
    if difference is None and step.in_transaction not in (None, handles.session.in_transaction):
        return f"in_transaction is not {step.in_transaction}"
    return difference


def run_call(
    node: quorumlite.Node,
    handles: Handles,
    step: case_format.Step,
    consistency: str | None,
) -> str | None:
    """Runs the call of a step. Returns the mismatch, or None."""
    call = step.calls[0]
    if step.on_device:
        node, consistency = handles.phone, None
    try:
        database = node.database(handles.database) if step.on_database else node
        if step.verb == "query":
            rows = database.query(call.sql, call.params, consistency=consistency)
            differences = [check_rows(step.outcomes[0], rows)]
        elif step.verb == "query_one":
            row = database.query_one(call.sql, call.params)
            lines = [] if row is None else [tuple(row[name] for name in sorted(row.keys()))]
            differences = [case_format.difference(step.outcomes[0], [], lines, 0, 0)]
        elif step.verb == "query_value":
            lines = [(database.query_value(call.sql, call.params),)]
            differences = [case_format.difference(step.outcomes[0], [], lines, 0, 0)]
        elif step.verb == "database":
            differences = [handles.run_database(step)]
        elif step.verb == "statements":
            differences = [handles.run_hook(step)]
        elif step.verb == "session":
            rows = handles.session.execute(call.sql, call.params).rows
            differences = [check_rows(step.outcomes[0], rows)]
        elif step.verb in ("watch", "watch_next"):
            differences = [handles.run_watch(step)]
        elif step.verb == "token":
            if node.status().address is None:
                return None
            differences = [handles.run_token(step)]
        elif step.verb == "device":
            differences = [handles.run_device(step)]
        elif step.verb == "feed":
            differences = [handles.run_feed(step)]
        elif step.verb == "lifecycle":
            getattr(node, call.sql)()
            assert node.status().suspended == (call.sql == "suspend")
            differences = []
        elif step.verb == "outbox":
            through_outbox(database.outbox, step)
            differences = []
        elif step.verb == "script":
            affected = database.execute_script(call.sql).rows_affected
            expected = step.outcomes[0].rows_affected
            if expected not in (None, affected):
                return f"rows_affected {affected} instead of {expected}"
            differences = []
        elif step.verb == "transaction":
            rows = database.run_in_transaction(lambda tx: run_transaction(node, tx, step))
            differences = [check_rows(step.outcomes[0], rows)]
        else:
            if step.verb == "execute":
                results = [database.execute(call.sql, call.params)]
            elif step.verb == "execute_many":
                results = [database.execute_many(call.sql, step.options["each"])]
            else:
                results = database.execute_batch([(call.sql, call.params) for call in step.calls])
            if len(results) != len(step.outcomes):
                return f"{len(results)} results for {len(step.outcomes)} statements"
            differences = [
                check_rows(expected, result.rows, result.rows_affected, result.last_insert_rowid)
                for expected, result in zip(step.outcomes, results, strict=True)
            ]
    except quorumlite.Error as error:
        if step.error == (error.kind, error.code, error.maybe_applied):
            return None
        return f"failed with {error.kind} {error.code}: {error}, expected {step.error}"
    if step.error is not None:
        return f"succeeded instead of failing with {step.error}"
    return next((difference for difference in differences if difference is not None), None)


def through_outbox(outbox: quorumlite.Outbox, step: case_format.Step) -> None:
    """Sends one write, and raises its error if it is rejected."""
    write_id = outbox.add_batch([(call.sql, call.params) for call in step.calls])
    outbox.flush()
    assert outbox.pending() == []
    for write in outbox.rejected():
        assert write.id == write_id
        assert [sql for sql, _ in write.statements] == [call.sql for call in step.calls]
        outbox.dismiss(write_id)
        raise write.error


def run_transaction(
    node: quorumlite.Node, tx: quorumlite.Transaction, step: case_format.Step
) -> quorumlite.Rows:
    """The callback of a transaction."""
    rows = run_block(tx, step.block)
    if outside := step.options["outside"]:
        node.execute(outside)
    return rows


def run_block(tx: quorumlite.Transaction, block: case_format.Block) -> quorumlite.Rows:
    """Runs a transaction's steps and returns the rows of its last statement."""
    for item in block:
        if isinstance(item, str):
            rows = tx.execute(item).rows
        else:
            with suppress(quorumlite.Error), tx.savepoint():
                run_block(tx, item)
    return rows


def clean_up(node: quorumlite.Node, prefix: str) -> None:
    """Drops what a case left in a shared database."""
    while left := node.query(LEFT_OVER, {"p": prefix}):
        kind, name = left[0]
        quoted = '"' + name.replace('"', '""') + '"'
        node.execute(f"DROP {kind} {quoted}")


@pytest.fixture(scope="module", params=["disk", ":memory:"])
def alone(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[quorumlite.Node]:
    """Shared by all cases, because opening takes longer than a case."""
    place = request.param
    directory = str(tmp_path_factory.mktemp("alone") / "node") if place == "disk" else place
    with quorumlite.open(directory, timeout=TIMEOUT) as node:
        is_client = place == "disk" and os.environ.get("QUORUMLITE_TEST_CLIENT") == "1"
        assert node.is_owner != is_client
        yield node


@pytest.mark.parametrize("case", case_parameters([case for case in CASES if not case.has_device]))
def test_standalone(case: case_format.Case, alone: quorumlite.Node) -> None:
    """A standalone node, on disk and in memory."""
    prefix = f"c{CASES.index(case)}_"
    with Handles(alone, prefix) as handles:
        for step in case.steps(prefix):
            difference = run_step(alone, handles, step)
            assert difference is None, f"{case.file}: {step}\n{difference}"
    clean_up(alone, prefix)


@pytest.mark.parametrize("via", NODE_IDS)
@pytest.mark.parametrize("case", case_parameters(CASES))
@pytest.mark.slow
def test_cluster(case: case_format.Case, via: str, cluster: dict[str, quorumlite.Node]) -> None:
    """Writes go through one node; all answer alike afterwards and hold the same content."""
    node = cluster[via]
    others = {node_id: other for node_id, other in cluster.items() if node_id != via}
    prefix = f"c{CASES.index(case)}{via}_"
    handles = Handles(node, prefix)
    try:
        for step in case.steps(prefix):
            difference = run_step(node, handles, step, "linearizable")
            assert difference is None, f"{case.file} on {via}: {step}\n{difference}"
            if step.verb != "query":
                continue
            for node_id, other in others.items():
                difference = run_step(other, handles, step, "acknowledged")
                assert difference is None, f"{case.file} on {node_id}: {step}\n{difference}"
    finally:
        handles.close()
        hashes = {}
        for node_id, member in cluster.items():
            member.query("SELECT 1", consistency="linearizable")
            hashes[node_id] = member.content_hash().hash
        clean_up(node, prefix)
    assert len(set(hashes.values())) == 1, f"the nodes differ after the case: {hashes}"
