"""Times one feature on both sides, in turns."""

import random
import time
from collections.abc import Mapping
from dataclasses import dataclass
from statistics import median

from worker import Worker, WorkerError

SIDES = "sqlite", "quorumlite"
# Keeps `SEED + i * 7919` within 31 bits.
MAX_COUNT = 200_000
# The first read fills the caches. The first write continues until SQLite reuses its WAL, because
# appending to that file would make its syncs look slower. Both run code that the others share.
LONG_WARM_UP = "point_read", "write"


@dataclass(frozen=True)
class Effort:
    rounds: int
    # Slow features stop early, but not before this many rounds.
    least_rounds: int
    # The seconds of the slower side in one round.
    round_time: float


FULL = Effort(rounds=9, least_rounds=3, round_time=0.02)
SHORT = Effort(rounds=3, least_rounds=1, round_time=0.012)


@dataclass(frozen=True)
class Timing:
    """The median seconds of one operation, and the median and range of the rounds' ratios."""

    sqlite: float
    quorumlite: float
    ratio: float
    lowest: float
    highest: float


def take_turns(
    workers: Mapping[str, Worker], feature: str, count: int, *, swapped: bool = False
) -> tuple[float, float]:
    """Return the seconds of one operation in SQLite and in Quorumlite."""
    seed, seconds, checks = random.randrange(1_000_000), {}, {}
    for side in reversed(SIDES) if swapped else SIDES:
        seconds[side], checks[side] = workers[side].time(feature, side, count, seed)
    if checks["sqlite"] != checks["quorumlite"]:
        raise WorkerError(f"the results differ for the count {count} and seed {seed}: {checks}")
    return seconds["sqlite"] / count, seconds["quorumlite"] / count


def warm_up(workers: Mapping[str, Worker], feature: str, round_time: float, least: float) -> int:
    """Run the feature for `least` seconds or more, and return the count that fills a round."""
    # The first operation may be slow only because it is cold, so it sets the count only if it is
    # too slow to repeat.
    count, spent = 1, sum(take_turns(workers, feature, 1))
    if spent > least + 0.5:
        return count
    while True:
        times = take_turns(workers, feature, count)
        spent += sum(times) * count
        fitting = max(1, min(MAX_COUNT, int(round_time / max(*times, 1e-9))))
        if fitting <= 2 * count and spent >= least:
            return fitting
        count = min(fitting, 20 * count)


def measure(workers: Mapping[str, Worker], feature: str, effort: Effort, compiles: float) -> Timing:
    """`compiles` is the warm-up in seconds that the language's JIT compiler needs."""
    least = 0.5 + 3 * compiles if feature in LONG_WARM_UP else compiles
    count = warm_up(workers, feature, effort.round_time, least)
    deadline = time.monotonic() + 4 * effort.rounds * effort.round_time
    rounds: list[tuple[float, float]] = []
    for number in range(effort.rounds):
        if number >= effort.least_rounds and time.monotonic() > deadline:
            break
        rounds.append(take_turns(workers, feature, count, swapped=number % 2 == 0))
    theirs, ours = zip(*rounds, strict=True)
    ratios = [quorumlite / sqlite for sqlite, quorumlite in rounds]
    return Timing(median(theirs), median(ours), median(ratios), min(ratios), max(ratios))
