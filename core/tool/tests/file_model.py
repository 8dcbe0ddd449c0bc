"""What the rules for files (docs/guides/files.md) say that a cluster contains.

Every committed row has a value of its own. The model has no operation for a change by another
program, or for anything on a standby or a stopped machine, because those change no database.
After such a change, the machine that has last run the application asks the user: `reject` changes
nothing, and `adopt` is a `load`.
"""

from dataclasses import dataclass, field, replace

# `--database` names this file itself. All other names are matched by a folder.
NAMED_FILE = "../named.db"


@dataclass(frozen=True)
class Loss:
    """A version that a drop or a replacement has removed. It must be logged, with a copy."""

    name: str
    rows: list[int]


@dataclass(frozen=True)
class Model:
    """One state. Operations return another, so that a test can allow either after a crash."""

    databases: dict[str, list[int]] = field(default_factory=dict)
    losses: tuple[Loss, ...] = ()
    # The names that were dropped or renamed away and are still free, oldest first.
    vacated: tuple[str, ...] = ()

    def commit(self, name: str, value: int) -> Model:
        return self._put(name, [*self.databases.get(name, []), value])

    def load(self, name: str, rows: list[int]) -> Model:
        """`load`, an adoption, or a file of the application's SQLite that takes the name."""
        return self._lose(name)._put(name, rows)

    def rename(self, old: str, new: str) -> Model:
        return self._vacate(old).load(new, self.databases[old])

    def delete(self, name: str) -> Model:
        """A deletion, or a rename to an unmatched name, where the application runs."""
        return self if name == NAMED_FILE else self._lose(name)._vacate(name)

    def _put(self, name: str, rows: list[int]) -> Model:
        vacated = tuple(other for other in self.vacated if other != name)
        return replace(self, databases=self.databases | {name: rows}, vacated=vacated)

    def _vacate(self, name: str) -> Model:
        databases = {other: rows for other, rows in self.databases.items() if other != name}
        return replace(self, databases=databases, vacated=(*self.vacated, name))

    def _lose(self, name: str) -> Model:
        if name not in self.databases:
            return self
        return replace(self, losses=(*self.losses, Loss(name, self.databases[name])))
