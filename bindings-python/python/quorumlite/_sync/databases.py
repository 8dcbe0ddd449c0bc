# @generated from _async/databases.py by scripts/generate_sync.py.
"""The methods of a node that manage its databases."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from .. import _quorumlite
from .._generated import MigrationProgress, make_migration_progress
from .._handle import Handle
from .._quorumlite import NativeNode
from .._types import Path

if TYPE_CHECKING:
    from typing_extensions import Self


class DatabaseMethods(Handle[NativeNode]):
    """The methods of ``Node`` for several databases. See docs/databases.md."""

    __slots__ = ("_dir",)
    _dir: str

    def _on_database(self, native: NativeNode) -> Self:
        database = self._wrap(native, self._owner or self)
        database._dir = self._dir
        return database

    def database(self, name: str) -> Self:
        """Return a handle on the database ``name``.

        Its SQL, live queries, feeds, keys, migrations and backups use that database, and its other
        methods act on the node. It is cheap, needs no ``close``, and works until the node closes.

        Raises:
            ConfigError: There is no such database (``CONFIG_DATABASE_UNKNOWN``).

        Examples:
            >>> _ = node.create_database("users/ann")
            >>> ann = node.database("users/ann")
            >>> _ = ann.execute("CREATE TABLE note(text TEXT)")
            >>> node.databases()
            ['main', 'users/ann']
        """
        return self._on_database(_quorumlite.open_database(self._native, name).wait())

    def create_database(self, name: str, migrations: Path | None = None) -> Self:
        """Create a database on all nodes, and return a handle on it, as ``database`` does.

        Args:
            name: 1 to 200 bytes that would be a valid relative path, such as ``users/ann``.
            migrations: A folder as for ``migrate``. They run in the transaction that creates it.

        Raises:
            ConfigError: It exists (``CONFIG_EXISTS``), or the name is invalid
                (``CONFIG_INVALID``).
            Error: A migration fails. Nothing is created.
        """
        native = _quorumlite.create_database(self._native, name, migrations).wait()
        return self._on_database(native)

    def migrate_databases(
        self,
        pattern: str,
        migrations: Path,
        *,
        progress: Callable[[MigrationProgress], object] | None = None,
    ) -> int:
        """Migrate all databases that match ``pattern``. Return how many had pending migrations.

        After a crash or an error, calling this again continues with those that are left.

        Args:
            pattern: Such as ``users/*``. A ``*`` stands for any text, and never matches ``main``.
            migrations: A folder as for ``migrate``.
            progress: Called on this thread after each database. An exception ends the call.

        Raises:
            Error: As for ``migrate``. If a database fails, the others are still migrated, and the
                error then names the first one.
        """
        migrator, migrated = (_quorumlite.databases_migrator(self._native, pattern, migrations), 0)
        while (fields := (migrator.next().wait())) is not None:
            migrated = fields["migrated"]
            if progress is not None:
                progress(make_migration_progress(fields))
        return migrated
