# @generated from _async/testing.py by scripts/generate_sync.py.
"""``Cluster``: a real cluster for an application's tests."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable
from typing import Any, Self, Unpack, final

from .. import _exit, _quorumlite
from .._errors import ClosedError
from .._generated import Options, expand_options
from .._quorumlite import NativeNode, Operation
from .._types import Path
from .node import Node


@expand_options
def _begin_open(dir: Path, **options: Unpack[Options]) -> Operation[NativeNode]:
    _exit.prepare()
    return _quorumlite.open({"dir": dir, **options})


@final
class Cluster:
    """Nodes in this process and in a temporary folder, which a test can stop and restart.

    ``with`` closes them and deletes their files. See docs/guides/testing-applications.md.

    Attributes:
        urls: The ``quorumlite:`` URL of each node, for code that opens the node itself.
    """

    def __init__(self, size: int, options: dict[str, Any]) -> None:
        self._folder = tempfile.TemporaryDirectory(prefix="quorumlite-")
        self._options = options
        self._nodes: dict[int, Node] = {}
        self.urls: list[str] = _quorumlite.cluster_urls(self._folder.name, size)

    @classmethod
    def start(cls, size: int = 3, **options: Unpack[Options]) -> Self:
        """Start ``size`` voters, from 1 to 9, and return when they have elected a leader.

        ``options`` are those of ``open``, and apply to each node.

        Raises:
            Error: As for ``open``.
        """
        cluster = cls(size, dict(options))
        try:
            cluster._open(range(size))
        except BaseException:
            cluster.close()
            raise
        return cluster

    @property
    def nodes(self) -> list[Node]:
        """The nodes ``n1``, ``n2`` and so on. A stopped one is closed until its restart."""
        return [self._nodes[index] for index in sorted(self._nodes)]

    def leader(self) -> int:
        """Wait until a running node leads a majority, and return its index in ``nodes``.

        Raises:
            Error: Too few nodes are running.
        """
        node = next((node for node in self.nodes if not node.closed), None)
        if node is None:
            raise ClosedError("all nodes are stopped: restart them", kind="Closed", code="CLOSED")
        node.query("SELECT 1", consistency="linearizable")
        return int((node.wait_for_leader()).removeprefix("n")) - 1

    def stop(self, index: int) -> None:
        """Disconnect and close a node. Further calls do nothing.

        If the application has opened it too, that handle stays disconnected until the restart.
        """
        node = self.nodes[index]
        if not node.closed:
            node.suspend()
        node.close()

    def restart(self, *indexes: int) -> None:
        """Stop these nodes if they run, and open them together. By default, open all stopped ones.

        It waits for a leader, so a majority must be running afterwards.

        Raises:
            Error: As for ``open``.
        """
        chosen = {range(len(self.urls))[index] for index in indexes}
        chosen = chosen or {index for index, node in self._nodes.items() if node.closed}
        for index in chosen:
            self.stop(index)
        self._open(chosen)

    def _open(self, indexes: Iterable[int]) -> None:
        opening = {index: _begin_open(self.urls[index], **self._options) for index in indexes}
        for index, operation in opening.items():
            native = _started(operation).wait()
            self._nodes[index] = Node._of(native, self.urls[index])
            self._nodes[index].resume()

    def close(self) -> None:
        """Close all nodes, and delete their files."""
        for node in self.nodes:
            node.close()
        self._folder.cleanup()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        self.close()


def _started(operation: Operation[NativeNode]) -> Operation[NativeNode]:
    return operation
