"""Times one feature on both sides, in turns."""

import random
from collections.abc import Mapping
from dataclasses import dataclass
from statistics import median

from worker import Worker, WorkerError

SIDES = "sqlite", "quorumlite"
# Keeps `SEED + i * 7919` within 31 bits.
MAX_COUNT = 200_000
# An operation that takes this many seconds on both sides together needs no warm-up.
SLOW = 0.5


@dataclass(frozen=True)
class Effort:
    rounds: int
    # The seconds of the slower side in one round.
    round_time: float
    # After this many seconds of rounds, a feature stops if it has had `least_rounds`.
    time_limit: float
    least_rounds: int = 1
    # The least seconds before the first round.
    warm_up: float = 0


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


def warm_up(workers: Mapping[str, Worker], feature: str, effort: Effort) -> int:
    """Return the count that fills a round."""
    count, spent = 1, 0.0
    while True:
        times = take_turns(workers, feature, count)
        spent += sum(times) * count
        fitting = max(1, min(MAX_COUNT, int(effort.round_time / max(*times, 1e-9))))
        if fitting <= 2 * count and spent >= effort.warm_up:
            return fitting
        count = min(fitting, 20 * count)


def measure(workers: Mapping[str, Worker], feature: str, effort: Effort) -> Timing:
    # Unless the first operation is slow, much of its time may be due to cold code and caches.
    first = take_turns(workers, feature, 1)
    is_slow = sum(first) > SLOW + effort.warm_up
    count, rounds = (1, [first]) if is_slow else (warm_up(workers, feature, effort), [])
    while len(rounds) < effort.rounds:
        if len(rounds) >= effort.least_rounds and count * sum(map(sum, rounds)) > effort.time_limit:
            break
        rounds.append(take_turns(workers, feature, count, swapped=len(rounds) % 2 == 1))
    theirs, ours = zip(*rounds, strict=True)
    ratios = [quorumlite / sqlite for sqlite, quorumlite in rounds]
    return Timing(median(theirs), median(ours), median(ratios), min(ratios), max(ratios))
