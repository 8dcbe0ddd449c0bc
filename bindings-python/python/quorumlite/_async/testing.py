"""``AsyncCluster``: a real cluster for an application's tests."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable
from typing import Any, Self, Unpack, final

from .. import _exit, _quorumlite
from .._errors import ClosedError
from .._generated import Options, expand_options
from .._quorumlite import NativeNode, Operation
from .._tasks import run
from .._types import Path
from .node import AsyncNode


@expand_options
def _begin_open(dir: Path, **options: Unpack[Options]) -> Operation[NativeNode]:
    _exit.prepare()
    return _quorumlite.open({"dir": dir, **options})


@final
class AsyncCluster:
    """Nodes in this process and in a temporary folder, which a test can stop and restart.

    ``async with`` closes them and deletes their files. See docs/guides/testing-applications.md.

    Attributes:
        urls: The ``quorumlite:`` URL of each node, for code that opens the node itself.
    """

    def __init__(self, size: int, options: dict[str, Any]) -> None:
        self._folder = tempfile.TemporaryDirectory(prefix="quorumlite-")
        self._options = options
        self._nodes: dict[int, AsyncNode] = {}
        self.urls: list[str] = _quorumlite.cluster_urls(self._folder.name, size)

    @classmethod
    async def start(cls, size: int = 3, **options: Unpack[Options]) -> Self:
        """Start ``size`` voters, from 1 to 9, and return when they have elected a leader.

        ``options`` are those of ``open``, and apply to each node.

        Raises:
            Error: As for ``open``.
        """
        cluster = cls(size, dict(options))
        try:
            await cluster._open(range(size))
        except BaseException:
            await cluster.close()
            raise
        return cluster

    @property
    def nodes(self) -> list[AsyncNode]:
        """The nodes ``n1``, ``n2`` and so on. A stopped one is closed until its restart."""
        return [self._nodes[index] for index in sorted(self._nodes)]

    async def leader(self) -> int:
        """Wait until a running node leads a majority, and return its index in ``nodes``.

        Raises:
            Error: Too few nodes are running.
        """
        node = next((node for node in self.nodes if not node.closed), None)
        if node is None:
            raise ClosedError("all nodes are stopped: restart them", kind="Closed", code="CLOSED")
        await node.query("SELECT 1", consistency="linearizable")
        return int((await node.wait_for_leader()).removeprefix("n")) - 1

    async def stop(self, index: int) -> None:
        """Disconnect and close a node. Further calls do nothing.

        If the application has opened it too, that handle stays disconnected until the restart.
        """
        node = self.nodes[index]
        if not node.closed:
            await node.suspend()
        await node.close()

    async def restart(self, *indexes: int) -> None:
        """Stop these nodes if they run, and open them together. By default, open all stopped ones.

        It waits for a leader, so a majority must be running afterwards.

        Raises:
            Error: As for ``open``.
        """
        chosen = {range(len(self.urls))[index] for index in indexes}
        chosen = chosen or {index for index, node in self._nodes.items() if node.closed}
        for index in chosen:
            await self.stop(index)
        await self._open(chosen)

    async def _open(self, indexes: Iterable[int]) -> None:
        # Each waits for the others, so all must begin before the first is awaited.
        opening = {index: _begin_open(self.urls[index], **self._options) for index in indexes}
        for index, operation in opening.items():
            native = await run(_started, operation)
            self._nodes[index] = AsyncNode._of(native, self.urls[index])
            await self._nodes[index].resume()

    async def close(self) -> None:
        """Close all nodes, and delete their files."""
        for node in self.nodes:
            await node.close()
        self._folder.cleanup()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, exc_type: object, exc: object, traceback: object) -> None:
        await self.close()


def _started(operation: Operation[NativeNode]) -> Operation[NativeNode]:
    return operation
