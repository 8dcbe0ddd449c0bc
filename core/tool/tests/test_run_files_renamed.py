"""A rename keeps every commit, and only that of the application spreads."""

import os
import shutil
import time

import pytest
from deployments import TABLE, Deployment, rows_in, until_equal, write_plain
from machines import eventually
from sites import RemoteError

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and process groups")
slow = pytest.mark.slow
both_modes = pytest.mark.parametrize("mode", ["delete", pytest.param("wal", marks=slow)])


@both_modes
def test_a_rename_before_the_close_keeps_every_commit(deployment: Deployment, mode: str) -> None:
    active = deployment.start_with(list(range(40)), "a.db")
    active.run(f"""
        db = open_in({mode!r}, "a.db")
        for value in range(40, 60):
            insert(db, [value])
        os.rename("data/a.db", "data/b.db")
        db.close()
        write(range(60, 80), "b.db")
    """)
    assert active.read("b.db") == list(range(80))
    active.kill()
    deployment.find_active()
    deployment.start()
    deployment.check_usable(list(range(80)), "b.db")
    deployment.until_files("missing", "a.db")
    eventually(lambda: deployment.lines('the database "a.db" was renamed to "b.db"'))
    assert not deployment.lines("was dropped")
    assert not deployment.lines("was set aside")


@slow
@pytest.mark.parametrize("seconds", [0, 0.7, 1.4, 2.1])
def test_a_failover_soon_after_a_rename_finds_one_name(
    deployment: Deployment, seconds: float
) -> None:
    active = deployment.start_with([1], "a.db")
    active.run("db = connect('a.db'); insert(db, [2]); os.rename('data/a.db', 'data/b.db')")
    time.sleep(seconds)
    active.kill()
    (name,) = deployment.find_active().databases()
    assert deployment.active.read(name) == [1, 2]
    deployment.start()
    deployment.move_to(active)
    deployment.check_usable([1, 2], name)
    assert active.databases() == {name}


@slow
def test_a_rename_is_one_entry_although_nobody_opens_the_file(deployment: Deployment) -> None:
    active = deployment.start()
    # A database above 1 MiB also needs chunks, which take effect only with that entry.
    active.write([1], "a.db", padding=500_000)
    deployment.until_files([1], "a.db")
    before = active.status()["applied_index"]
    active.run("os.mkdir('data/archive'); os.rename('data/a.db', 'data/archive/b.db')")
    deployment.until_logged('the database "a.db" was renamed to "archive/b.db"')
    deployment.until_files([1], "archive/b.db")
    deployment.until_files("missing", "a.db")
    assert active.status()["applied_index"] == before + 1


@slow
def test_a_rename_precedes_the_next_commit_under_the_old_name(deployment: Deployment) -> None:
    active = deployment.start_with([1])
    active.run("""
        db = connect()
        insert(db, [2])
        os.rename("data/app.db", "data/rotated.db")
        write([3])
    """)
    with pytest.raises(RemoteError, match="disk I/O error"):
        active.run("insert(db, [4])")
    active.kill()
    deployment.find_active()
    deployment.check_usable([1, 2], "rotated.db")
    deployment.check_usable([3])


@slow
def test_a_rename_is_replicated_when_the_command_ends(deployment: Deployment) -> None:
    active = deployment.start_with([1], "a.db")
    active.run("os.rename('data/a.db', 'data/b.db')")
    active.stop()
    assert deployment.find_active().databases() == {"b.db"}
    deployment.check_usable([1], "b.db")


@slow
def test_a_stopped_member_follows_a_swap_of_two_names(deployment: Deployment) -> None:
    active = deployment.start_with([1], "a.db")
    deployment.start_with([2], "b.db")
    deployment.standbys[0].stop()
    for old, new in [("a.db", "c.db"), ("b.db", "a.db"), ("c.db", "b.db")]:
        active.run(f"os.rename('data/{old}', 'data/{new}'); read({new!r})")
    deployment.start()
    deployment.check_usable([2], "a.db")
    deployment.check_usable([1], "b.db")
    deployment.until_files("missing", "c.db")


@pytest.mark.parametrize(
    ("place", "new"),
    [
        ("folder", "data/new.db"),
        pytest.param("folder", "new.db", marks=slow),
        ("file", "data/new.db"),
    ],
)
def test_a_database_that_the_application_built_replaces_another(
    deployment: Deployment, place: str, new: str
) -> None:
    if place == "file":
        deployment.use_single_file()
    active = deployment.start_with([1])
    # The `with` commits, but leaves the connection open.
    rows = active.run(f"""
        with sqlite3.connect({new!r}) as db:
            db.execute({TABLE!r})
            db.execute("INSERT INTO t(v) VALUES (7)")
        os.replace({new!r}, "data/app.db")
        read()
    """)
    assert rows == [7]
    deployment.check_usable([7])
    deployment.until_files("missing", "new.db")
    name = "main" if place == "file" else "app.db"
    deployment.until_logged(f'the database "{name}" was replaced')
    (undo,) = deployment.standbys[0].undo_commands()
    undo.run()
    deployment.check_usable([1])


@slow
def test_a_vacuumed_copy_replaces_its_original(deployment: Deployment) -> None:
    deployment.use_single_file()
    active = deployment.start_with([1])
    active.sql("VACUUM INTO 'data/compact.db'")
    active.write([2])
    active.run("os.replace('data/compact.db', 'data/app.db')")
    deployment.check_usable([1])


@slow
def test_a_file_that_the_application_only_read_replaces_nothing(deployment: Deployment) -> None:
    active = deployment.start_with([1])
    write_plain(active.folder / "foreign.db", [7])
    active.run("read('../foreign.db'); os.replace('foreign.db', 'data/app.db')")
    deployment.check_usable([1])
    active.until_kept([7])


@slow
@both_modes
def test_a_rename_to_an_unmatched_name_drops_and_leaves_a_complete_file(
    deployment: Deployment, mode: str
) -> None:
    deployment.configure("--database", "data/*.db")
    active = deployment.start_with([1])
    active.run(f"""
        db = open_in({mode!r})
        insert(db, [2])
        os.rename("data/app.db", "data/app.old")
        db.close()
    """)
    deployment.until_logged('the database "app.db" was dropped')
    deployment.until_files("missing")
    assert rows_in(shutil.copy(active.data / "app.old", active.folder / "alone.db")) == [1, 2]
    assert not active.databases()
    write_plain(active.data / "app.old", [3])


@pytest.mark.parametrize("takes_over", [True, pytest.param(False, marks=slow)])
def test_a_rename_on_a_standby_never_spreads(deployment: Deployment, takes_over: bool) -> None:
    deployment.start_with([1], "a.db")
    standby = deployment.standbys[0]
    (standby.data / "a.db").rename(standby.data / "b.db")
    if takes_over:
        deployment.move_to(standby)
    deployment.check_usable([1], "a.db")
    deployment.until_files("missing", "b.db")
    assert standby.kept("b.db")
    assert standby.databases() == {"a.db"}


@slow
@pytest.mark.parametrize(
    ("renames", "expected"),
    [
        pytest.param(["a c", "c d"], {"b": [2, 4], "d": [1, 3]}, id="chain"),
        pytest.param(["a c", "c a"], {"a": [1, 3], "b": [2, 4]}, id="back"),
        pytest.param(["b c", "a b"], {"b": [1, 3], "c": [2, 4]}, id="rotation"),
        pytest.param(["a c", "b a", "c b"], {"a": [2, 4], "b": [1, 3]}, id="swap"),
    ],
)
def test_renames_in_quick_succession_keep_every_commit(
    deployment: Deployment, renames: list[str], expected: dict[str, list[int]]
) -> None:
    active = deployment.start_with([1], "a")
    deployment.start_with([2], "b")
    active.run(f"""
        a = connect("a")
        b = connect("b")
        insert(a, [3])
        insert(b, [4])
        for old, new in map(str.split, {renames}):
            os.rename("data/" + old, "data/" + new)
        a.close()
        b.close()
    """)
    for name, rows in expected.items():
        deployment.check_usable(rows, name)
    until_equal(active.databases, set(expected))


@slow
@pytest.mark.parametrize("moved", ["folder", "file and journals"])
def test_a_rename_that_includes_the_wal_keeps_every_commit(
    deployment: Deployment, moved: str
) -> None:
    active = deployment.start()
    active.run("os.mkdir('data/ann'); db = open_in('wal', 'ann/app.db'); insert(db, [1])")
    if moved == "folder":
        active.run("os.rename('data/ann', 'data/bob')")
    else:
        active.run("""
            for name in sorted(os.listdir("data/ann")):
                os.renames("data/ann/" + name, "data/bob/" + name)
        """)
    deployment.check_usable([1], "bob/app.db")
    deployment.until_files("missing", "ann/app.db")
    assert not deployment.lines("was dropped")


@slow
def test_a_copy_can_be_edited_and_renamed_again_and_again(deployment: Deployment) -> None:
    active = deployment.start_with([1])
    for value in (2, 3):
        active.run(f"""
            read()
            shutil.copy("data/app.db", "data/app.tmp")
            write([{value}], "app.tmp")
            os.replace("data/app.tmp", "data/app.db")
        """)
    deployment.check_usable([1, 2, 3])
