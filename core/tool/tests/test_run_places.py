"""`run` follows symbolic links, and gives no file a second name or node."""

import contextlib
import os
import sqlite3
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import sites
from harness import HANG
from machines import TOOL, eventually
from problems import problem
from sites import Site, start
from skips import require_root

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and symbolic links")

ROWS = "SELECT v FROM t"
CREATE = "CREATE TABLE t(v); INSERT INTO t VALUES (1)"
INSERT = "INSERT INTO t VALUES (2)"
TARGET = "../volume/real.db"


@pytest.fixture
def three(tmp_path: Path) -> Iterator[list[Site]]:
    yield from sites.cluster(tmp_path)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    yield from sites.standalone(tmp_path)


def link(site: Site, name: str = "app.db", target: str = TARGET) -> Path:
    (site.folder / "volume").mkdir(exist_ok=True)
    (site.data / name).symlink_to(target)
    return (site.data / name).resolve()


def create(path: Path) -> None:
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.executescript(CREATE)


def options(places: str) -> list[str]:
    return [f"--database={place}" for place in places.split()]


def refusal(site: Site, places: str) -> str:
    """Return why `run` refuses `places`, and check that it has created nothing."""
    before = set(site.folder.rglob("*"))
    done = subprocess.run(
        [*TOOL, "run", *options(places), "--", "true"],
        cwd=site.folder,
        env=os.environ | site.variables,
        capture_output=True,
        text=True,
        timeout=HANG,
        check=False,
    )
    assert done.returncode != 0
    assert set(site.folder.rglob("*")) == before
    return done.stderr


def test_a_linked_database_is_replicated_under_the_name_of_its_first_link(
    three: list[Site],
) -> None:
    first, second, third = three
    create(link(first))
    link(first, "same.db")
    link(third)
    start(three)
    assert second.sql(ROWS) == [[1]]
    for path in ("app.db", "same.db", TARGET):
        first.sql(INSERT, path)
    assert second.sql(ROWS) == [[1], [2], [2], [2]]
    third.until_plain(ROWS, [[1], [2], [2], [2]], TARGET)
    assert [path.name for path in second.data.glob("*.db")] == ["app.db"]


def test_new_links_are_followed(three: list[Site]) -> None:
    first, second, _ = start(three)
    link(first)
    first.sql(CREATE, TARGET)
    assert second.sql(ROWS) == [[1]]

    for number in range(600):
        (first.data / f"upload{number}").touch()
    link(first, "users", "../volume")
    first.sql(CREATE, "users/ann.db")
    second.sql(INSERT, "users/ann.db")
    assert first.sql(ROWS, "../volume/ann.db") == [[1], [2]]


@pytest.mark.slow
def test_a_missing_folder_drops_nothing_and_is_not_created(three: list[Site]) -> None:
    first, second, _ = three
    volume = link(first).parent
    start(three)
    first.sql(CREATE)
    assert second.sql(ROWS) == [[1]]
    away = volume.rename(first.folder / "away")
    eventually(lambda: "missing folder" in first.errors())
    second.sql(INSERT)
    assert not volume.exists()
    away.rename(volume)
    assert first.sql(ROWS) == [[1], [2]]


@pytest.mark.slow
def test_a_drop_waits_for_a_missing_folder(three: list[Site]) -> None:
    first, second, _ = three
    target = link(first)
    start(three)
    first.sql(CREATE)
    assert second.sql(ROWS) == [[1]]
    away = target.parent.rename(first.folder / "away")
    eventually(lambda: "missing folder" in first.errors())
    (second.data / "app.db").unlink()
    eventually(lambda: "was dropped" in second.errors())
    second.sql(CREATE, "later.db")
    assert first.sql(ROWS, "later.db") == [[1]]
    away.rename(target.parent)
    eventually(lambda: not target.exists())


@pytest.mark.slow
def test_a_connection_stays_replicated_when_its_link_is_removed(three: list[Site]) -> None:
    first, second, _ = three
    link(first)
    start(three)
    first.sql(CREATE)
    first.run(f"db = connect(); db.execute({ROWS!r}).fetchall()")
    assert second.sql(ROWS) == [[1]]
    (first.data / "app.db").unlink()
    first.until_plain(ROWS, [[1]])
    first.run(f"db.execute({INSERT!r})")
    assert second.sql(ROWS) == [[1], [2]]


@pytest.mark.slow
def test_deleting_the_target_drops_the_database(three: list[Site]) -> None:
    first, second, _ = three
    target = link(first)
    start(three)
    first.sql(CREATE)
    assert second.sql(ROWS) == [[1]]
    target.unlink()
    eventually(lambda: not (second.data / "app.db").exists())


@pytest.mark.slow
def test_the_node_does_not_write_through_the_link_of_a_stranger(three: list[Site]) -> None:
    require_root()
    first, second, _ = three
    volume = link(first, "users", "../volume")
    os.lchown(first.data / "users", 54321, 54321)
    create(volume / "ann.db")
    before = {path: path.read_bytes() for path in volume.iterdir()}
    (second.data / "users").mkdir()
    start(three)
    second.sql(CREATE, "users/ann.db")
    eventually(lambda: "symbolic link" in first.errors())
    assert "its owner" in first.errors()
    assert {path: path.read_bytes() for path in volume.iterdir()} == before


@pytest.mark.parametrize("place", ["data/", "data/app.db"])
def test_a_file_can_be_moved_and_replaced_by_a_link(site: Site, place: str) -> None:
    site.flags = options(place)
    site.start().sql(CREATE)
    site.stop()
    moved = (site.data / "app.db").rename(site.folder / "moved.db")
    link(site, target=str(moved))
    site.start().sql(INSERT)
    assert site.sql(ROWS) == [[1], [2]]
    assert len(list(site.folder.rglob("*.quorumlite"))) == 1
    with pytest.raises(sqlite3.OperationalError, match="locked"):
        site.plain(INSERT)


@pytest.mark.parametrize(("old", "new"), [("data/app.db", "data/"), ("data/", "data/app.db")])
def test_the_first_option_must_stay(site: Site, old: str, new: str) -> None:
    site.flags = options(old)
    site.start().sql(CREATE)
    site.stop()
    assert f"Keep `--database '{site.folder.resolve()}/{old}'` first" in refusal(site, new)

    site.flags = options(f"{old} {new}")
    site.start().sql(INSERT)
    site.sql(CREATE, "other.db")
    assert site.sql(ROWS) == [[1], [2]]
    with pytest.raises(sqlite3.OperationalError, match="locked"):
        site.plain(INSERT, "other.db")


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        ("data/app.db", "data/", "second node"),
        ("data/", "data/app.db", "second node"),
        ("data/", "volume/", "second node"),
        ("data/", "data/ volume/", 'already replicated as "app.db"'),
    ],
)
def test_a_linked_file_gets_no_second_name(site: Site, old: str, new: str, reason: str) -> None:
    link(site)
    site.flags = options(old)
    site.start().sql(CREATE)
    site.stop()
    assert reason in refusal(site, new)


@pytest.mark.slow
def test_a_link_can_be_renamed_and_can_take_the_old_name_of_a_file(three: list[Site]) -> None:
    link(three[0])
    a, b, _ = start(three)
    a.sql(CREATE)
    a.sql(CREATE, "old.db")
    a.run("os.rename('data/app.db', 'data/link.db')")
    a.run("os.rename('data/old.db', 'data/new.db'); os.symlink('new.db', 'data/old.db')")
    for opened, name in [("link.db", "link.db"), ("old.db", "new.db")]:
        a.sql(INSERT, opened)
        assert b.sql(ROWS, name) == [[1], [2]]
    assert problem(a.status(), "DATABASE_ATTENTION") is None
