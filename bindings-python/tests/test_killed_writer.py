"""A running write ends with its caller."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, find_free_port, until

COUNT = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c"
SCRIPT = "import quorumlite, sys; quorumlite.open(sys.argv[1]).execute(sys.argv[2], timeout=3600)"


@pytest.fixture
def leader(tmp_path: Path) -> Iterator[quorumlite.Node]:
    here, there = (f"127.0.0.1:{find_free_port()}" for _ in range(2))
    secret = "a secret for tests"
    with (
        quorumlite.open(tmp_path / "leader", listen=here, secret=secret, timeout=HANG) as node,
        quorumlite.open(tmp_path / "other", node_id="n2", listen=there, join=[here], secret=secret),
    ):
        node.execute("CREATE TABLE t(v)")
        node.execute("INSERT INTO t VALUES (1)")
        yield node


@pytest.mark.parametrize("through", ["leader", "other"])
def test_an_endless_write_ends_when_its_process_is_killed(
    leader: quorumlite.Node, tmp_path: Path, through: str
) -> None:
    def is_locked() -> bool:
        try:
            leader.execute("UPDATE t SET v = v", timeout=1)
        except quorumlite.Error as error:
            return error.code == "SQLITE_BUSY"
        return False

    command = [sys.executable, "-c", SCRIPT, str(tmp_path / through), f"UPDATE t SET v = ({COUNT})"]
    with subprocess.Popen(command) as script:
        try:
            until(is_locked)
        finally:
            script.kill()
    leader.execute("UPDATE t SET v = v + 1")
    assert leader.query_value("SELECT v FROM t") == 2
