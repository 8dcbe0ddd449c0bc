# @generated from _async/feed.py by scripts/generate_sync.py.
"""``Feed``, and the methods of a node that manage change feeds."""

from collections.abc import Sequence
from typing import Self, final

from .. import _quorumlite
from .._changes import Commit, make_commit
from .._handle import Handle
from .._idle import wait_ready
from .._quorumlite import NativeFeed, NativeNode
lazy from .._webhook import Webhook


@final
class Feed(Handle[NativeFeed]):
    """A consumer of a change feed. ``for`` yields its commits without acknowledging them.

    One consumer of a feed is active in the cluster, and the others are standbys. A consumer closes
    at the end of its ``with`` block, or when it is garbage collected.
    """

    __slots__ = ()
    _CREATED_BY = "node.feed(name)"

    def next(self, timeout: float | None = None) -> Commit | None:
        """Wait for the next commit. A standby waits until it is active.

        Cancelling a task loses no commit. ``KeyboardInterrupt`` can occur just after a commit was
        received, so open the feed again if the program continues after one.

        Args:
            timeout: In seconds; unlimited by default.

        Returns:
            The commit, or ``None`` at the timeout and after ``close``.

        Raises:
            ConflictError: ``CONFLICT_FEED``: this consumer was inactive for a while. Discard its
                unacknowledged commits; the next call continues after the last acknowledgement.
            ConfigError: The feed discarded its changes (``CONFIG_FEED_LOST``) or was dropped
                (``CONFIG_FEED_UNKNOWN``).
            ClosedError: The node was closed.
        """
        while self._is_ready(timeout):
            if (fields := self._native.take()) is not None:
                return make_commit(fields)
        return None

    def _is_ready(self, timeout: float | None) -> bool:
        return wait_ready(self._native.ready, timeout)

    def ack(self, position: int) -> None:
        """Durably acknowledge all commits up to ``position``. Repeating this does nothing.

        Raises:
            ConflictError: This consumer is not the active one (``CONFLICT_FEED``).
            ConfigError: The feed has not reached ``position`` (``CONFIG_FEED``).
        """
        self._native.ack(position).wait()

    def ack_statement(self, position: int) -> str:
        """Return a SQL statement that acknowledges all commits up to ``position``.

        The other writes of its batch or transaction take effect exactly once: it fails with
        ``CONFLICT_FEED`` if this consumer is not active or ``position`` is already acknowledged.

        Raises:
            ConflictError: This consumer is a standby (``CONFLICT_FEED``).
            ClosedError: This consumer is closed.
        """
        return self._native.ack_statement(position)

    def close(self) -> None:
        """End the iteration and let a standby take over. The feed keeps recording."""
        self._native.close().wait()

    @property
    def closed(self) -> bool:
        """Whether ``close`` was called."""
        return self._native.closed

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Commit:
        if (commit := (self.next())) is None:
            raise StopIteration
        return commit

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        if not self._native.forked:
            self.close()


class FeedMethods(Handle[NativeNode]):
    """The methods of ``Database`` for change feeds."""

    __slots__ = ()

    def create_feed(
        self,
        name: str,
        *,
        tables: Sequence[str] | None = None,
        snapshot: bool = False,
        max_bytes: int | None = None,
        webhook: Webhook | None = None,
        databases: Sequence[str] | None = None,
        lossy: bool = False,
    ) -> None:
        """Create a feed, which keeps each later change until it is acknowledged.

        Repeating a definition does nothing, so every instance may call this.
        See docs/guides/changes.md#change-feeds.

        Args:
            name: Identifies the feed in the cluster.
            tables: The tables to report. By default all, including future ones.
            snapshot: Start with the existing schema and rows.
            max_bytes: The limit on unacknowledged changes; 1 GiB by default. A write that would
                exceed it fails with ``BUSY_FEED_FULL``.
            webhook: Where the cluster sends the changes. Such a feed has no other consumer.
            databases: Names or patterns, such as ``"users/*"``, of the databases to follow instead
                of ``main``, including future ones.
            lossy: Let such a write succeed instead, and lose the feed with all its changes.

        Raises:
            ConfigError: An argument is invalid (``CONFIG_FEED``), or the feed exists with another
                definition (``CONFIG_EXISTS``) or is lost (``CONFIG_FEED_LOST``).
        """
        for option, names in (("tables", tables), ("databases", databases)):
            if isinstance(names, str):
                raise TypeError(f"{option} must be a list of names, such as [{names!r}]")
        if not isinstance(webhook, Webhook | None):
            found = type(webhook).__name__
            raise TypeError(f"webhook must be quorumlite.Webhook(url), not {found}")
        options = (tables, snapshot, max_bytes, webhook, databases, lossy)
        _quorumlite.create_feed(self._native, name, *options).wait()

    def feed(self, name: str) -> Feed:
        """Open a consumer.

        It starts after the last acknowledgement. If another consumer is active, it is a standby.

        Raises:
            ConfigError: There is no such feed (``CONFIG_FEED_UNKNOWN``), or it has a webhook.

        Examples:
            >>> node.create_feed("audit", tables=["person"])
            >>> result = node.execute("INSERT INTO person(name) VALUES ('bob')")
            >>> with node.feed("audit") as feed:
            ...     for commit in feed:
            ...         print([(change.op, change.after) for change in commit.changes])
            ...         feed.ack(commit.position)
            ...         break  # Otherwise the loop waits for the next commit.
            [('insert', {'id': 2, 'name': 'bob'})]
        """

        def start() -> Feed:
            return Feed._wrap(_quorumlite.open_feed(self._native, name).wait(), self)

        return start()
