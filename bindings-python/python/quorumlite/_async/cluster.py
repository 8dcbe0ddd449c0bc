"""The methods of ``AsyncNode`` that monitor and administer the cluster."""

from __future__ import annotations

from .. import _quorumlite
from .._generated import ContentHash, Member, Status, make_content_hash, make_member, make_status
from .._handle import Handle
from .._quorumlite import NativeNode
from .._ready import AwaitableStr
from .._tasks import run
from .streams import AsyncEventStream


class AsyncClusterMethods(Handle[NativeNode]):
    """A base class of ``AsyncNode``."""

    __slots__ = ()

    def status(self) -> Status:
        """Return this node's view of itself and its cluster, without waiting.

        Examples:
            >>> status = node.status()
            >>> status.state, len(status.members)
            ('leader', 1)
        """
        return make_status(self._native.status())

    def events(self) -> AsyncEventStream:
        """Subscribe to changes of leader, membership, reachability and health.

        The stream starts with the current leader, if any, and current problems. Iteration then
        waits for each new event until the node closes.

        Examples:
            >>> async for event in node.events():
            ...     print(event.kind)
            ...     break  # Otherwise the loop waits for the next event.
            leader_changed
        """
        return AsyncEventStream._wrap(self._native.events())

    def metrics_text(self) -> AwaitableStr:
        """Return this node's metrics in the Prometheus text format, without waiting."""
        return AwaitableStr(self._native.metrics_text())

    async def members(self) -> list[Member]:
        """List the members of the cluster, and check whether each is reachable."""
        return [make_member(fields) for fields in await run(_quorumlite.members, self._native)]

    async def content_hash(self) -> ContentHash:
        """Hash the pages of the local databases. Nodes at the same log index agree.

        Raises:
            CorruptionError: The local database is damaged.
        """
        return make_content_hash(await run(_quorumlite.content_hash, self._native))

    async def wait_for_leader(self, timeout: float | None = None) -> str:
        """Wait up to ``timeout`` seconds for a leader, and return its node ID.

        Raises:
            UnavailableError: There is still no leader at the timeout (``NO_LEADER``).
        """
        return await run(_quorumlite.wait_for_leader, self._native, timeout)

    async def transfer_leadership(self, node_id: str, *, timeout: float | None = None) -> None:
        """Make another voter the leader, waiting up to ``timeout`` seconds.

        Raises:
            ConfigError: The target is not a voter, is unreachable, or lags behind.
            UnavailableError: The target did not take over (``NOT_READY``).
        """
        await run(self._native.admin, "transfer_leadership", {"node_id": node_id}, timeout)

    async def suspend(self) -> None:
        """Disconnect from the cluster until ``resume``. A leader first transfers leadership.

        Local reads and live queries keep working. Calls that need another node fail with
        ``SUSPENDED`` by their timeout. This affects all handles of the node. Idempotent.

        Raises:
            UnavailableError: The node has stopped after a failure.
        """
        await run(self._native.admin, "suspend", {}, None)

    async def resume(self) -> None:
        """End a suspension. The node reconnects and catches up in the background. Idempotent.

        Raises:
            UnavailableError: The node has stopped after a failure.
        """
        await run(self._native.admin, "resume", {}, None)

    async def promote(self, node_id: str, *, timeout: float | None = None) -> None:
        """Make a learner a voter once it has caught up, waiting up to ``timeout`` seconds.

        Raises:
            ConfigError: The target is not a reachable member, or the cluster already has the number
                of voters set by ``keep_voters``.
        """
        await run(self._native.admin, "promote", {"node_id": node_id}, timeout)

    async def demote(
        self, node_id: str, *, force: bool = False, timeout: float | None = None
    ) -> None:
        """Make a voter a learner.

        ``force`` and ``timeout`` (seconds) are as for ``remove_member``.

        Raises:
            ConfigError: The node is not a member, is the last voter, or is needed for a quorum.
        """
        await run(self._native.admin, "demote", {"node_id": node_id, "force": force}, timeout)

    async def remove_member(
        self, node_id: str, *, force: bool = False, timeout: float | None = None
    ) -> None:
        """Remove a member from the cluster.

        The removed node keeps its data and reports ``NOT_A_MEMBER``. Close it; it can rejoin if it
        is opened with ``join``.

        Args:
            node_id: The member to remove.
            force: Proceed even if the remaining reachable voters are not a majority. Writes then
                wait until a majority is back.
            timeout: In seconds.

        Raises:
            ConfigError: The node is not a member, is the last voter, or is needed for a quorum.
        """
        await run(
            self._native.admin, "remove_member", {"node_id": node_id, "force": force}, timeout
        )

    async def leave(self, *, force: bool = False, timeout: float | None = None) -> None:
        """Remove this node from its cluster, as ``remove_member`` does. Close it afterwards.

        ``timeout`` is in seconds.

        Raises:
            ConfigError: This node is the last voter, or is needed for a quorum.
        """
        await run(self._native.admin, "leave", {"force": force}, timeout)

    async def keep_voters(
        self,
        voters: int | None,
        *,
        replace_after: float = 30.0,
        remove_after: float | None = None,
        timeout: float | None = None,
    ) -> None:
        """Set the number of voters that the cluster maintains automatically.

        The setting is cluster-wide. Additional members are learners; one of them replaces an
        unreachable voter until that voter returns.

        Args:
            voters: 3, 5, 7 or 9; ``None`` turns the feature off.
            replace_after: Seconds that a voter must be down to lose its vote, and up to regain it.
            remove_after: Seconds after which an unreachable learner is removed; never by default.
            timeout: In seconds.

        Raises:
            ConfigError: The values are invalid (``CONFIG_QUORUM``).
        """
        await run(self._native.keep_voters, voters, replace_after, remove_after, timeout)

    async def reset_clock(self, *, timeout: float | None = None) -> None:
        """Reset the cluster's time, by which keys and tokens expire, to the leader's clock.

        ``timeout`` is in seconds.

        Raises:
            ConfigError: The cluster's time is not ahead of the leader's clock (``CONFIG_INVALID``).
        """
        await run(self._native.admin, "reset_clock", {}, timeout)
