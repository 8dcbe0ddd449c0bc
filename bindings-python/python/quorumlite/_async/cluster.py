"""The methods of ``AsyncNode`` that monitor and administer the cluster."""

from .._generated import Status, make_status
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
