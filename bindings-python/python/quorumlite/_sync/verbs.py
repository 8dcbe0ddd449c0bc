# @generated from _async/verbs.py by scripts/generate_sync.py.
"""The methods that only call the method of the same name in the core."""

from collections.abc import Sequence
from datetime import timedelta
from typing import cast

from .. import _generated, _quorumlite
from .._generated import ContentHash, FeedInfo, LockHolder, Member, Rights, TokenInfo
from .._handle import Handle


class DatabaseVerbs(Handle[_quorumlite.NativeNode]):
    """A base class of ``Database``."""

    __slots__ = ()

    def drop_feed(self, name: str) -> None:
        """Deletes the feed ``name`` and its records. Its consumers fail with ``CONFIG_FEED_UNKNOWN``.

        Raises:
            Error: ``ConfigError`` (``CONFIG_FEED_UNKNOWN``) if there is no such feed. Otherwise as
                ``Database.execute``.
        """
        _quorumlite.drop_feed(self._native, name).wait()

    def resume_feed(self, name: str) -> None:
        """Lets a cluster that was restored from a backup send the webhook of the feed ``name``.

        Raises:
            Error: As ``Database.drop_feed``.
        """
        _quorumlite.resume_feed(self._native, name).wait()

    def feeds(self) -> list[FeedInfo]:
        """Lists the feeds of this handle's database by name. The answer is as fresh as this
        handle's reads.

        Raises:
            Error: As ``Database.query``.
        """
        result = _quorumlite.feeds(self._native).wait()
        return [*map(_generated.make_feed_info, result)]

    def flush(self, timeout: float | None = None) -> None:
        """Waits until every write queued so far for this database has finished. If some have
        failed and nobody has waited for those, this fails once, with their number and the first
        one's error.

        Durations are in seconds.

        Raises:
            Error: ``TimeoutError`` (``TIMEOUT``) if some are still pending, which does not cancel
                them; ``ClosedError``.
        """
        _quorumlite.flush(self._native, timeout).wait()


class NodeVerbs(Handle[_quorumlite.NativeNode]):
    """A base class of ``Node``."""

    __slots__ = ()

    def databases(self) -> list[str]:
        """The names of the node's databases: first ``main``, and then the others, sorted. A device
        has only those of its token. The answer is as fresh as this handle's reads.

        Raises:
            Error: As ``Database.query``.
        """
        result = _quorumlite.databases(self._native).wait()
        return cast("list[str]", result)

    def has_database(self, name: str) -> bool:
        """Whether ``Node.databases`` would include ``name``, which is not a pattern. The answer is as
        fresh as that list, but takes no longer on a node with many databases.

        Raises:
            Error: As ``Database.query``.
        """
        result = _quorumlite.has_database(self._native, name).wait()
        return cast("bool", result)

    def drop_database(self, name: str) -> None:
        """Deletes the database ``name`` on all nodes and devices, with its feeds and idempotency
        keys. Tokens that name it lose that name, so they do not cover a later database that has
        it.

        This waits for a transaction that holds its write lock. Each node keeps the file for an
        hour, in ``databases/dropped`` of its data directory.

        Raises:
            Error: ``ConfigError`` if there is no such database (``CONFIG_DATABASE_UNKNOWN``), or
                for ``main`` (``CONFIG_INVALID``); otherwise as ``Database.execute``.
        """
        _quorumlite.drop_database(self._native, name).wait()

    def suspend(self) -> None:
        """Disconnects the node from its cluster until ``Node.resume``, for example while a mobile
        application is in the background. A leader first transfers leadership, and any node
        waits to apply the writes whose calls have returned. Together, that takes at most two
        seconds. Idempotent.

        Local reads and live queries keep working, and so do the writes of a cluster's only
        voter. Calls that need another node fail with ``SUSPENDED``, on a member after their
        timeout. This affects all handles in all processes, and ends when the node's owner
        closes it.

        Raises:
            Error: ``ClosedError``, or the error that stopped the node.
        """
        _quorumlite.suspend(self._native).wait()

    def resume(self) -> None:
        """Ends a suspension. The node listens again at the same address, and reconnects and
        catches up in the background. It keeps trying if the address is unavailable. Idempotent.

        Raises:
            Error: As ``Node.suspend``.
        """
        _quorumlite.resume(self._native).wait()

    def lock_holder(self, name: str) -> LockHolder | None:
        """Returns the holder of the lock ``name``, or ``None`` if it is free or this node has seen no
        renewal within its time to live. The answer is as fresh as this handle's reads and may
        already be outdated.

        Raises:
            Error: ``ConfigError`` (``CONFIG_INVALID``) if the name is not 1 to 255 bytes long.
                Otherwise as ``Database.query``.
        """
        result = _quorumlite.lock_holder(self._native, name).wait()
        return None if result is None else _generated.make_lock_holder(result)

    def wait_for_leader(self, timeout: float | None = None) -> str:
        """Waits until the cluster has a leader, and returns its ID.

        Durations are in seconds.

        Raises:
            Error: ``UnavailableError`` (``NO_LEADER``) when the timeout passes.
        """
        result = _quorumlite.wait_for_leader(self._native, timeout).wait()
        return cast("str", result)

    def transfer_leadership(self, node_id: str, timeout: float | None = None) -> None:
        """Transfers leadership to another voter and returns when it leads. The transfer is not
        retried.

        Durations are in seconds.

        Raises:
            Error: ``ConfigError`` if ``node_id`` is not a member (``CONFIG_MEMBER``) or is a learner,
                unreachable or behind (``CONFIG_QUORUM``); ``UnavailableError`` (``NOT_READY``) if it
                did not take over.
        """
        _quorumlite.transfer_leadership(self._native, node_id, timeout).wait()

    def promote(self, node_id: str, timeout: float | None = None) -> None:
        """Makes a learner a voter once it has caught up. Does nothing to a voter.

        Durations are in seconds.

        Raises:
            Error: ``ConfigError`` if it is not a member (``CONFIG_MEMBER``), is unreachable
                (``CONFIG_QUORUM``) or would exceed the voter policy (``CONFIG_QUORUM``);
                ``UnavailableError`` or ``TimeoutError`` without a quorum.
        """
        _quorumlite.promote(self._native, node_id, timeout).wait()

    def demote(self, node_id: str, *, force: bool = False, timeout: float | None = None) -> None:
        """Makes a voter a learner, which keeps its replica but does not vote, even after a restart
        with the same options. Does nothing to a learner. ``force`` works as for
        ``Node.remove_member``.

        Durations are in seconds.

        Raises:
            Error: As ``Node.remove_member``.
        """
        _quorumlite.demote(self._native, node_id, force, timeout).wait()

    def remove_member(
        self, node_id: str, *, force: bool = False, timeout: float | None = None
    ) -> None:
        """Removes a member. It keeps its data, receives no more updates and fails with
        ``NOT_A_MEMBER``, so close it. It can rejoin with ``join``.

        ``force`` removes it even if the remaining voters have no reachable majority. Writes then
        wait until they do.

        Durations are in seconds.

        Raises:
            Error: ``ConfigError`` for a non-member (``CONFIG_MEMBER``), the last voter
                (``CONFIG_QUORUM``) or too few reachable voters (``CONFIG_QUORUM``);
                ``UnavailableError`` or ``TimeoutError`` without a quorum.
        """
        _quorumlite.remove_member(self._native, node_id, force, timeout).wait()

    def leave(self, *, force: bool = False, timeout: float | None = None) -> None:
        """Removes this node from its cluster; close it afterwards. Does nothing if it is no longer
        a member. ``force`` works as for ``Node.remove_member``.

        Durations are in seconds.

        Raises:
            Error: As ``Node.remove_member``.
        """
        _quorumlite.leave(self._native, force, timeout).wait()

    def reset_clock(self, timeout: float | None = None) -> None:
        """Resets log time, by which idempotency keys and tokens expire, to the leader's clock on
        all nodes. Log time never decreases otherwise, so one write under a clock that was far
        ahead freezes it. This can be called on any node, and returns when that node has applied
        the reset.

        Durations are in seconds.

        Raises:
            Error: ``ConfigError`` (``CONFIG_INVALID``) if log time is not ahead of the leader's
                clock; ``UnavailableError`` or ``TimeoutError`` without a quorum.
        """
        _quorumlite.reset_clock(self._native, timeout).wait()

    def content_hash(self) -> ContentHash:
        """A hash of the pages of all local databases, and the applied index that it belongs to.
        Two nodes at the same index have the same hash.
        """
        result = _quorumlite.content_hash(self._native).wait()
        return _generated.make_content_hash(result)

    def members(self) -> list[Member]:
        """Lists the members, contacting each for its reachability and applied index. Each also
        makes a test write, so a disk that hangs delays the result by up to 3 s and shows as a
        ``problem``.
        """
        result = _quorumlite.members(self._native).wait()
        return [*map(_generated.make_member, result)]

    def rotate_backup_key(self, timeout: float | None = None) -> None:
        """Makes this node's ``key`` of the option ``backups`` the key of the cluster's automatic
        backups. First restart all members with that key, and with the previous one in
        ``old_keys``.

        It returns when the cluster has recorded the change. The leader then encrypts all
        uploads with the new key, and begins a full backup. Earlier backups still need the old
        key. See docs/guides/backups.md#rotate-the-key.

        Durations are in seconds.

        Raises:
            Error: ``ConfigError`` (``CONFIG_INVALID``) if this node has no key or the one that is
                in use already, or a member is not known to have it; ``UnavailableError`` or
                ``TimeoutError`` without a quorum.
        """
        _quorumlite.rotate_backup_key(self._native, timeout).wait()

    def issue_token(
        self,
        name: str,
        rights: Rights = "read",
        expires: float | timedelta | None = None,
        databases: Sequence[str] | None = None,
        read_only: Sequence[str] | None = None,
    ) -> str:
        """Returns a value for the option ``token``, with which one device can replicate ``databases``,
        and learns nothing about others. By default that is only the database that this node was
        opened with. In a name, ``*`` stands for any text, and never matches ``main``. The cluster
        keeps only the token's hash, so it cannot be shown again.

        ``name`` has 1 to 64 characters from ``a-z A-Z 0-9 . _ -``. It stands for one user on one
        device, also after it is revoked. If it exists, its token is replaced and the device
        keeps its data and its outbox. ``expires`` is the lifetime from now; by default there is
        no limit. With ``rights`` set to ``write``, the device may also change rows in any table.

        ``read_only`` names further databases, which the device only reads. It needs ``databases``.
        Where the two overlap, the narrower entry decides, and ``read_only`` if neither is
        narrower.

        Durations are in seconds.

        Raises:
            Error: ``ConfigError`` (``CONFIG_INVALID``) for an invalid name, lifetime or list, or a
                node without a secret or certificates. Otherwise as ``Database.execute``; after an
                unknown outcome, call it again.
        """
        result = _quorumlite.issue_token(
            self._native, name, rights, expires, databases, read_only
        ).wait()
        return cast("str", result)

    def update_token(
        self,
        name: str,
        rights: Rights | None = None,
        databases: Sequence[str] | None = None,
        read_only: Sequence[str] | None = None,
    ) -> None:
        """Changes what the token ``name`` allows, while its text and its lifetime stay. Each of
        ``rights``, ``databases`` and ``read_only`` that you pass replaces the one that the token has,
        and a list may be empty.

        The cluster applies this to every later write. The device follows as soon as it is
        connected: it copies the databases that it has gained, and deletes those that it has
        lost. Its pending writes that the token no longer allows are rejected, and kept.

        Raises:
            Error: ``ConfigError`` (``CONFIG_INVALID``) if there is no such token, a list is
                invalid, or nothing is passed. Otherwise as ``Database.execute``.
        """
        _quorumlite.update_token(self._native, name, rights, databases, read_only).wait()

    def revoke_token(self, name: str) -> None:
        """Revokes the token ``name``. No later write of the device is applied, and each member
        closes its connections when it applies the revocation. The device keeps the data that it
        has, and sends its pending writes if it gets another token of this name.

        Raises:
            Error: ``ConfigError`` (``CONFIG_INVALID``) if there is no such token. Otherwise as
                ``Database.execute``.
        """
        _quorumlite.revoke_token(self._native, name).wait()

    def tokens(self) -> list[TokenInfo]:
        """Lists the tokens by name, including expired ones. The answer is as fresh as this
        handle's reads.

        Raises:
            Error: As ``Database.query``.
        """
        result = _quorumlite.tokens(self._native).wait()
        return [*map(_generated.make_token_info, result)]

    def set_token(self, token: str) -> None:
        """Gives this device a renewed token, without closing the node. It keeps its data and its
        outbox, and connects again in the background. A token that is older than the present one
        is ignored. The token is not stored, so pass it to the next ``open`` too.

        Raises:
            Error: ``ConfigError`` if the token has another name (``CONFIG_TOKEN_NAME``), is
                damaged, or if the node was opened without one (``CONFIG_INVALID``).
                ``ForbiddenError`` if it is of another cluster.
        """
        _quorumlite.set_token(self._native, token).wait()

    def sign_out(self, *, discard_pending: bool = False) -> None:
        """Closes this dial-out replica, and removes its databases and its outbox from the device.
        No copy is kept. The directory can then be opened with any token. It fails while writes
        are pending or rejected, unless ``discard_pending`` is set. The token stays valid until it
        is revoked.

        Raises:
            Error: ``ConfigError`` if writes are pending or rejected (``CONFIG_PENDING_WRITES``), if
                the node has other handles or connections (``CONFIG_IN_USE``), or if it is no
                dial-out replica (``CONFIG_INVALID``). The node stays open then.
        """
        _quorumlite.sign_out(self._native, discard_pending).wait()
