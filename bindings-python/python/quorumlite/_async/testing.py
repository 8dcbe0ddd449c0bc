"""``AsyncCluster``: a real cluster for an application's tests."""

from __future__ import annotations

import tempfile
from typing import Any, Self, Unpack, final

from .. import _exit, _quorumlite
from .._generated import expand_options
from .._options import Options
from .._tasks import run
from .._types import Path
from .node import AsyncNode


@expand_options
def _with_defaults(dir: Path, **options: Unpack[Options]) -> dict[str, object]:
    return {"dir": dir, **options}


@final
class AsyncCluster:
    """Nodes in this process and in a temporary folder, which a test can stop and restart.

    ``async with`` closes them and deletes their files. See docs/guides/testing-applications.md.

    Attributes:
        urls: The ``quorumlite:`` URL of each node, for code that opens the node itself.
    """

    def __init__(self, size: int, options: dict[str, Any]) -> None:
        self._native = _quorumlite.create_cluster(tempfile.gettempdir(), size)
        self._options = options
        self._nodes: dict[int, AsyncNode] = {}
        self.urls: list[str] = self._native.urls

    @classmethod
    async def start(cls, size: int = 3, **options: Unpack[Options]) -> Self:
        """Start ``size`` voters, from 1 to 9, and return when they have elected a leader.

        ``options`` are those of ``open``, and apply to each node.

        Raises:
            Error: As for ``open``.
        """
        cluster = cls(size, dict(options))
        try:
            await cluster.restart()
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
        return await run(self._native.leader)

    async def stop(self, index: int) -> None:
        """Disconnect and close a node. Further calls do nothing.

        If the application has opened it too, that handle stays disconnected until the restart.
        """
        node = self.nodes[index]
        await run(self._native.stop, index % len(self.urls))
        await node.close()

    async def restart(self, *indexes: int) -> None:
        """Stop these nodes if they run, and open them together. By default, open all stopped ones.

        It waits for a leader, so a majority must be running afterwards.

        Raises:
            Error: As for ``open``.
        """
        chosen = [range(len(self.urls))[index] for index in indexes]
        options = [_with_defaults(url, **self._options) for url in self.urls]
        _exit.prepare()
        for index, native in enumerate(await run(self._native.restart, chosen, options)):
            if native is not None:
                self._nodes[index] = AsyncNode._of(native, self.urls[index])

    async def close(self) -> None:
        """Close all nodes, and delete their files."""
        for node in self.nodes:
            await node.close()
        await run(self._native.close, even_if_cancelled=True)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, exc_type: object, exc: object, traceback: object) -> None:
        await self.close()
