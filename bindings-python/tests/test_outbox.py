"""The durable outbox: restarts, kills, restored backups, damage and tokens."""

import asyncio
import contextlib
import shutil
import sqlite3
import subprocess
import sys
from pathlib import Path

import pytest
import quorumlite
import quorumlite.aio
from conftest import HANG, Fleet, RunPython, check, until

INSERT = "INSERT INTO t(v) VALUES (?)"


@pytest.fixture
def fleet(fleet: Fleet) -> Fleet:
    fleet.server.execute("CREATE TABLE quorumlite_append_only AS SELECT 't' AS name")
    return fleet


def values(node: quorumlite.Node) -> list[object]:
    return [row[0] for row in node.query("SELECT v FROM t ORDER BY id")]


def rejections(node: quorumlite.Node) -> list[tuple[int, str]]:
    return [(write.id, write.error.code) for write in node.outbox.rejected()]


def send(node: quorumlite.Node, value: object) -> None:
    node.outbox.add(INSERT, [value])
    node.outbox.flush()


def add_offline(fleet: Fleet, *added: object, **options: object) -> list[int]:
    with fleet.device(**options) as device:
        device.suspend()
        return [device.outbox.add(INSERT, [value]) for value in added]


def test_pending_and_rejected_writes_survive_restarts(fleet: Fleet) -> None:
    failing = ((INSERT, (b"\0",)), ("INSERT INTO t(id) VALUES (:id)", {"id": -100}))
    fleet.device().close()
    fleet.server.execute("INSERT INTO t VALUES (-100, -1)")
    with fleet.offline():
        with fleet.device() as device:
            ids = [device.outbox.add(INSERT, [0]), device.outbox.add_batch(failing)]
        with fleet.device() as device:
            ids += [device.outbox.add(INSERT, [i]) for i in range(1, 20)]
            assert [write.id for write in device.outbox.pending()] == ids
            assert values(device) == [0, b"\0", None, *range(1, 20)]
            with pytest.raises(quorumlite.TimeoutError, match="OFFLINE"):
                device.outbox.flush(timeout=0.05)
            with pytest.raises(quorumlite.ConfigError, match="pending"):
                device.outbox.dismiss(ids[0])
    before = fleet.server.status().applied_index
    with fleet.device() as device:
        until(lambda: not device.outbox.pending())
        assert values(device) == list(range(-1, 20))
    assert fleet.server.status().applied_index - before < 10, "writes share log entries"
    with fleet.device() as device:
        [write] = device.outbox.rejected()
        assert (write.id, write.statements) == (ids[1], failing)
        assert isinstance(write.error, quorumlite.IntegrityError)
        device.outbox.dismiss(write.id)
    with fleet.device() as device:
        assert device.outbox.rejected() == []
        assert device.outbox.add(INSERT, [0]) > ids[-1]


def test_sending_continues_after_resume_and_reconnect(fleet: Fleet) -> None:
    with fleet.device() as device:
        device.suspend()
        device.outbox.add(INSERT, [1])
        device.resume()
        until(lambda: not device.outbox.pending())
        with fleet.offline():
            device.outbox.add(INSERT, [2])
        until(lambda: not device.outbox.pending())
        assert values(device) == [1, 2]


def test_kills_lose_and_repeat_nothing(fleet: Fleet) -> None:
    script = f"""if True:
        import itertools, sys, quorumlite
        node = quorumlite.open({str(fleet.dir / "device")!r}, **{fleet.options()!r})
        for value in itertools.count(int(sys.argv[1])):
            node.outbox.add({INSERT!r}, [value])
            print(value, flush=True)
    """
    added: list[int] = []
    for run in range(4):
        command = [sys.executable, "-c", script, str(run * 1_000_000)]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            added.append(int(process.stdout.readline()))
            until(lambda: added[-1] in values(fleet.server))
            process.kill()
            added.extend(map(int, process.stdout))
    with fleet.device() as device:
        device.outbox.flush()
        applied = values(device)
    assert applied == sorted(set(applied))
    assert set(added) <= set(applied)


def test_a_restored_or_reinstalled_device_drops_and_repeats_nothing(fleet: Fleet) -> None:
    token = fleet.server.issue_token("phone", rights="write")
    add_offline(fleet, "in the backup", token=token)
    shutil.copytree(fleet.dir / "device", fleet.dir / "restored")
    for name in ("device", "restored", "reinstalled"):
        with fleet.device(name, token=token) as device:
            send(device, name)
            assert rejections(device) == []
    assert values(fleet.server) == ["in the backup", "device", "restored", "reinstalled"]


@pytest.mark.slow
def test_a_backup_older_than_the_cluster_remembers_is_reported(fleet: Fleet) -> None:
    [old] = add_offline(fleet, "old")
    shutil.copytree(fleet.dir / "device", fleet.dir / "restored")
    for start in range(64):
        with fleet.device() as device:
            send(device, start)
    assert outbox_rows(fleet) == 1
    with fleet.device("restored") as device:
        send(device, "new")
        assert rejections(device) == [(old, "OUTBOX_MAYBE_APPLIED")]
        assert values(device) == ["old", *range(64), "new"]


@pytest.mark.slow
def test_a_backlog_spans_epochs_and_groups(fleet: Fleet) -> None:
    backlog = [*range(600), bytes(1 << 20), *(bytes([i]) * 50_000 for i in range(9))]
    add_offline(fleet, *backlog)
    with fleet.device() as device:
        device.outbox.flush()
        assert values(device) == backlog


def outbox_rows(fleet: Fleet) -> int:
    """Counts the outboxes in the system database, which is complete while the server is closed."""
    file = fleet.dir / "server/state/quorumlite.system"
    with fleet.offline(), contextlib.closing(sqlite3.connect(file)) as system:
        sql = "SELECT count(*) FROM entries WHERE substr(key, 1, 1) = x'6f' AND length(key) = 17"
        return int(system.execute(sql).fetchone()[0])


def test_renewing_or_reissuing_a_token_keeps_the_outbox(fleet: Fleet) -> None:
    def issue(name: str) -> str:
        return fleet.server.issue_token(name, rights="write")

    [first] = add_offline(fleet, "first", token=issue("phone"))
    for copy in ("renewed", "other", "reissued"):
        shutil.copytree(fleet.dir / "device", fleet.dir / copy)
    # Another device cannot use this outbox's sequence numbers, even if it hides their origin.
    (fleet.dir / "other" / "quorumlite.token-name").write_text("other")
    with fleet.device("other", token=issue("other")) as device:
        device.outbox.flush()
        assert rejections(device) == [(first, "OUTBOX_MAYBE_APPLIED")]
    assert outbox_rows(fleet) == 0
    for name in ("device", "renewed"):
        with fleet.device(name, token=issue("phone")) as device:
            device.outbox.flush()
            assert (values(device), rejections(device)) == (["first"], [])
    assert outbox_rows(fleet) == 1
    fleet.server.revoke_token("phone")
    with fleet.device("reissued", token=issue("phone")) as device:
        send(device, "second")
        assert (values(device), rejections(device)) == (["first", "second"], [])


@pytest.mark.parametrize("given_to", ["set_token", "open"])
def test_writes_are_delivered_after_a_token_is_revoked_and_reissued(
    fleet: Fleet, given_to: str
) -> None:
    device = fleet.device(token=fleet.server.issue_token("ann.till", rights="write"))
    device.suspend()
    for sale in range(20):
        if sale == 10:
            fleet.server.revoke_token("ann.till")
            device.resume()
        device.outbox.add(INSERT, [sale])
    assert fleet.server.tokens() == []
    token = fleet.server.issue_token("ann.till", rights="write")
    if given_to == "set_token":
        device.set_token(token)
    else:
        device.close()
        device = fleet.device(token=token)
    with device:
        device.outbox.flush()
        device.sign_out()
    assert values(fleet.server) == list(range(20))


def refusal_of_a_write(device: quorumlite.Node) -> str | None:
    try:
        device.outbox.add(INSERT, ["refused"])
    except quorumlite.Error as error:
        return error.code
    return None


def is_refused(device: quorumlite.Node) -> bool:
    with pytest.raises(quorumlite.Error) as failed:
        device.outbox.flush(timeout=0.1)
    return failed.value.code == "FORBIDDEN_CLUSTER"


@pytest.mark.parametrize("has_token", [True, False])
def test_a_device_that_can_never_deliver_accepts_no_writes(fleet: Fleet, has_token: bool) -> None:
    token = fleet.server.issue_token("ann.till", rights="write") if has_token else None
    [pending] = add_offline(fleet, "pending", token=token)
    with fleet.offline():
        quorumlite.recover_lost_quorum(fleet.dir / "server")
    with fleet.device(token=token) as device:
        until(lambda: is_refused(device))
        assert refusal_of_a_write(device) == "FORBIDDEN_CLUSTER"
    with fleet.offline(), fleet.device(token=token) as device:
        assert refusal_of_a_write(device) == "FORBIDDEN_CLUSTER"
        assert [write.id for write in device.outbox.pending()] == [pending]


def test_a_device_writes_again_when_it_has_found_its_own_cluster(fleet: Fleet) -> None:
    add_offline(fleet, "pending")
    with fleet.offline():
        options = {"listen": fleet.address, "secret": fleet.SECRET}
        with quorumlite.open(fleet.dir / "staging", **options), fleet.device() as device:
            until(lambda: is_refused(device))
    with fleet.device() as device:
        until(lambda: device.status().connected)
        send(device, "later")
    with fleet.offline(), fleet.device() as device:
        device.outbox.add(INSERT, ["offline"])
        assert values(device) == ["pending", "later", "offline"]


def test_the_rights_of_a_token_apply(fleet: Fleet) -> None:
    token = fleet.server.issue_token("phone", rights="write")
    with fleet.device(token=token) as device:
        with pytest.raises(quorumlite.ForbiddenError, match="only allows changes to the rows"):
            device.outbox.add("DROP TABLE t")
        send(device, 1)
    add_offline(fleet, 2, token=token)
    with fleet.device(token=fleet.server.issue_token("phone", rights="read")) as device:
        with pytest.raises(quorumlite.ForbiddenError):
            device.outbox.add(INSERT, [3])
        device.outbox.flush()
        [rejected] = device.outbox.rejected()
        assert rejected.error
        assert rejected.error.code == "FORBIDDEN_RIGHTS"
    with fleet.device(token=fleet.server.issue_token("phone", rights="write")) as device:
        device.outbox.apply_again(rejected.id)
        device.outbox.flush()
        assert values(device) == [1, 2]


def test_a_damaged_write_is_reported_and_blocks_no_other(fleet: Fleet) -> None:
    ids = add_offline(fleet, "one", "two", "three")
    file = fleet.dir / "device" / "quorumlite.outbox" / f"{ids[1]}.pending"
    file.write_bytes(file.read_bytes().replace(b"two", b"ten"))
    with fleet.device() as device:
        device.outbox.flush()
        assert values(device) == ["one", "three"]
        assert rejections(device) == [(ids[1], "CORRUPTION_DIRECTORY")]


def test_the_outbox_survives_the_replacement_of_a_damaged_replica(fleet: Fleet) -> None:
    add_offline(fleet, "kept")
    file = fleet.dir / "device" / "main.db"
    file.write_bytes(b"x" * file.stat().st_size)
    with fleet.device() as device:
        device.outbox.flush()
        assert values(device) == ["kept"]


def test_processes_share_the_outbox(
    node: quorumlite.Node, tmp_path: Path, run_python: RunPython
) -> None:
    script = """
        import sys, quorumlite
        with quorumlite.open(sys.argv[1]) as node:
            assert not node.is_owner
            node.outbox.add("INSERT INTO t(v) VALUES (?)", [1])
            node.outbox.flush()
            [write] = node.outbox.rejected()
            node.outbox.dismiss(write.id)
            print(write.error.code, node.outbox.pending())
    """
    node.outbox.add("INSERT INTO t(id) VALUES ('no integer')")
    assert check(run_python(script, tmp_path / "node")) == "SQLITE_MISMATCH []\n"
    assert (values(node), rejections(node)) == ([1], [])


def test_asyncio_keeps_call_order_and_reports_changes() -> None:
    async def main() -> None:
        async with await quorumlite.aio.open(":memory:") as node:
            await node.execute("CREATE TABLE t(v)")
            events = node.events()
            await asyncio.gather(*(node.outbox.add(INSERT, [i]) for i in range(50)))
            async for event in events:
                if event.kind == "outbox_changed" and not await node.outbox.pending():
                    break
            assert [row[0] for row in await node.query("SELECT v FROM t")] == list(range(50))
            with pytest.raises(quorumlite.ConfigError):
                await node.outbox.add_batch([])

    asyncio.run(asyncio.wait_for(main(), HANG))
