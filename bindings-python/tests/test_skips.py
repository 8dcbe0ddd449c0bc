"""A missing package must reach the log that fails `make test` in CI."""

from pathlib import Path

import pytest
from skips import import_or_skip, needs


def test_only_missing_modules_are_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    log = tmp_path / "skipped"
    monkeypatch.setenv("QUORUMLITE_SKIP_LOG", str(log))
    assert import_or_skip("json").loads("1") == 1
    assert needs("json").args == (False,)
    assert not log.exists()

    with pytest.raises(pytest.skip.Exception):
        import_or_skip("absent_here")
    assert needs("absent_in_a_child").args == (True,)
    assert log.read_text().splitlines() == [
        "NOT TESTED: the Python tests that need absent_here",
        "NOT TESTED: the Python tests that need absent_in_a_child",
    ]
