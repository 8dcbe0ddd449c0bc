"""``AsyncOutbox``: writes that wait on this node's disk until the cluster can take them."""

from collections.abc import Iterable
from typing import final

from .. import _quorumlite
from .._handle import Handle
from .._quorumlite import NativeNode
from .._results import OutboxWrite, outbox_write
from .._tasks import run
from .._types import Params, Statement


@final
class AsyncOutbox(Handle[NativeNode]):
    """Writes that survive restarts and any time offline.

    While the node is open, it sends them in order. Each is applied exactly once, or is listed by
    ``rejected``. On a dial-out replica, reads show the pending writes. Each change causes an
    ``outbox_changed`` event.
    """

    __slots__ = ()
    _CREATED_BY = "node.outbox"

    async def add(self, sql: str, params: Params = None) -> int:
        """Add a write, and return its ID once it is on this node's disk. Needs no network.

        Raises:
            Error: As for ``execute``, if the write fails on a dial-out replica's own copy, or does
                not compile on a member. Nothing is stored then.
            UnavailableError: The disk is full or has failed (``DISK_ERROR``).

        Examples:
            >>> write_id = await node.outbox.add("INSERT INTO person(name) VALUES (?)", ["bob"])
            >>> await node.outbox.flush()
            >>> await node.outbox.rejected()
            []
        """
        return await self.add_batch([(sql, params)])

    async def add_batch(self, statements: Iterable[Statement]) -> int:
        """Like ``add``, for several statements that are applied or rejected together.

        Raises:
            ConfigError: There is no statement (``CONFIG_INVALID``).
            Error: As for ``add``.
        """
        return await run(_quorumlite.outbox_add, self._native, statements)

    async def pending(self) -> list[OutboxWrite]:
        """Return the writes without a known outcome, oldest first.

        An applied write stays in this list until this node has its commit.

        Raises:
            UnavailableError: The outbox cannot be read (``DISK_ERROR``).
        """
        writes = await run(_quorumlite.outbox_list, self._native, False)
        return [outbox_write(fields) for fields in writes]

    async def rejected(self) -> list[OutboxWrite]:
        """Return the rejected writes, oldest first. They stay on disk until they are dismissed.

        Raises:
            UnavailableError: The outbox cannot be read (``DISK_ERROR``).
        """
        writes = await run(_quorumlite.outbox_list, self._native, True)
        return [outbox_write(fields) for fields in writes]

    async def dismiss(self, write_id: int) -> None:
        """Delete a rejected write, if it exists.

        Raises:
            ConfigError: The write is pending.
        """
        await run(_quorumlite.outbox_dismiss, self._native, write_id)

    async def apply_again(self, write_id: int) -> int:
        """Replace a rejected write with a new pending one, and return its ID. Needs no network.

        The new write sets only the columns in which ``wanted`` differs from ``seen``, and repeats
        the additions, inserts and deletes. A write without ``rows`` runs its SQL again. After an
        error, the rejected write stays.

        Raises:
            ConfigError: No rejected write has this ID (``CONFIG_INVALID``).
            ConflictError: A row that it updates is gone (``OUTBOX_CONFLICT``).
            Error: As for ``add``.
        """
        return await run(_quorumlite.outbox_apply_again, self._native, write_id)

    async def flush(self, *, timeout: float | None = None) -> None:
        """Wait until every write that is pending now has been applied or rejected.

        Raises:
            TimeoutError: Some are still pending after ``timeout`` seconds. They stay pending.
        """
        await run(_quorumlite.outbox_flush, self._native, timeout)
