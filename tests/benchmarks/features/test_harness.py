"""Tests the harness with a worker whose times are made up."""

import sys
from pathlib import Path

import pytest
import results
from dataset import SIZES, Dataset
from interfaces import Interface
from plan import Plan
from results import Result
from timing import Timing
from worker import WorkerError

WORKER = """
import sys
print('["crashes", "differs", "works"]', flush=True)
for line in sys.stdin:
    feature, side, count, seed = line.split()
    if feature == "crashes":
        sys.exit("the reason")
    seconds = int(count) * (2**-10 if side == "sqlite" else 2**-8)
    print(seconds, len(side) if feature == "differs" else seed, flush=True)
"""


@pytest.fixture
def dataset(tmp_path: Path) -> Dataset:
    return Dataset(tmp_path, tmp_path, SIZES["small"], tool=Path("true"))


def outcomes(dataset: Dataset, *command: str) -> dict[str, Timing | WorkerError]:
    # With a wrapper, the workers need no node.
    return dict(
        Interface(command, wrapper=["env"]).measure(dataset, Plan("python", "small", is_short=True))
    )


def test_a_failure_hides_no_other_feature(dataset: Dataset) -> None:
    found = outcomes(dataset, sys.executable, "-c", WORKER)
    assert str(found["crashes"]) == "the worker ended with the status 1\n    the reason"
    assert "the results differ" in str(found["differs"])
    assert found["works"] == Timing(2**-10, 2**-8, 4, 4, 4)


def test_a_worker_that_cannot_start_fails_once(dataset: Dataset) -> None:
    ((step, error),) = outcomes(dataset, "no-such-worker").items()
    assert step == "opening or closing"
    assert "no-such-worker" in str(error)


def test_the_tables(tmp_path: Path) -> None:
    rows = [("scan", "small", 1.5), ("scan", "large", 1.25), ("write", "large", 3.0)]
    measured = [Result("python", name, size, Timing(1, r, r, r, r)) for name, size, r in rows]
    results.save(measured, tmp_path / "results.json")
    assert results.load(tmp_path / "results.json") == measured

    cells = [line.split("|") for line in results.worst_first(measured).splitlines()[2:]]
    found = [(row[6].strip(), row[8].strip()) for row in cells]
    assert found == [("3.00", "above 2"), ("1.50", ""), ("1.25", "≤ 1: MISSED")]
    compact = results.by_interface(measured).splitlines()[2:]
    assert compact == ["| `scan` | 1.5 / 1.2 |", "| `write` | 3.0 |"]
