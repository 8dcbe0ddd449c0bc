"""Decides which rows are measured, and for how long."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from results import target_of
from timing import Effort

FULL = Effort(rounds=7, round_time=0.02, time_limit=1.0)
SHORT = Effort(rounds=3, round_time=0.01, time_limit=0.1)
# These do about the same work in both sizes, so they only run in the small one.
SIZELESS = {
    *("transaction", "session_transaction", "savepoints", "inserts", "kysely_inserts", "batch"),
    *("queue", "concurrent_writes", "migrate", "create_database", "open_memory"),
}
# The seconds of warm-up that a JIT compiler needs for each feature, by interface.
COMPILE_TIMES = {"node": 0.1, "compat": 0.1, "kotlin": 0.5, "jdbc": 0.5}


@dataclass(frozen=True)
class Plan:
    """What the options ask of one interface in one size."""

    interface: str
    size: str
    features: Sequence[str] | None = None
    is_short: bool = False
    rounds: int | None = None

    def effort(self, feature: str) -> Effort | None:
        """Return `None` if the feature is left out."""
        if self.features is not None and feature not in self.features:
            return None
        if self.features is None and self.size == "large" and feature in SIZELESS:
            return None
        effort = replace(SHORT if self.is_short else FULL, warm_up=self._warm_up(feature))
        if self.rounds:
            return replace(effort, rounds=self.rounds, least_rounds=self.rounds)
        if target_of(self.interface, feature, self.size) and not self.is_short:
            return replace(effort, least_rounds=3)
        return effort

    def _warm_up(self, feature: str) -> float:
        """The first read and the first write also compile the code that the others share."""
        compiling = COMPILE_TIMES.get(self.interface, 0)
        if feature == "point_read":
            # About 100,000 reads fill the caches with the large table.
            fills_caches = self.size == "large" and not self.is_short
            return (2.0 if fills_caches else 0.2) + 3 * compiling
        if feature == "write":
            # Until SQLite reuses its WAL, appending to that file makes its syncs slower.
            return (0.2 if self.is_short else 0.7) + 3 * compiling
        return compiling
