"""The worker's end of the protocol in ../worker.py, for the workers that are written in Python.

A side is an object with a method for each feature. That does one operation for each key that it
is given, and returns the check.
"""

import json
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

type Keys = list[int]

FOLDER = Path(sys.argv[-1])
_workload = json.loads((FOLDER / "workload.json").read_text())
ROWS: int = _workload["rows"]
SQL: dict[str, str] = _workload["sql"]
INPUTS = Path(_workload["inputs"])
TOOL = Path(_workload["tool"])

_pauses: list[float] = []


@contextmanager
def untimed() -> Iterator[None]:
    """Leave a feature's preparation or check out of its time. It cannot be nested."""
    began = time.perf_counter()
    yield
    _pauses.append(time.perf_counter() - began)


def serve(features: Sequence[str], **sides: object) -> None:
    print(json.dumps(features), flush=True)
    for line in sys.stdin:
        feature, side, count, seed = line.split()
        work = getattr(sides[side], feature)
        keys = [(int(seed) + i * 7919) % ROWS + 1 for i in range(int(count))]
        _pauses.clear()
        began = time.perf_counter()
        check = work(keys)
        print(time.perf_counter() - began - sum(_pauses), check, flush=True)
