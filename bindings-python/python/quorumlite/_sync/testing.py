# @generated from _async/testing.py by scripts/generate_sync.py.
"""``Cluster``: a real cluster for an application's tests."""

from __future__ import annotations

import tempfile
from typing import Any, Self, Unpack, final

from .. import _exit, _quorumlite
from .._generated import expand_options
from .._options import Options
from .._types import Path
from .node import Node


@expand_options
def _with_defaults(dir: Path, **options: Unpack[Options]) -> dict[str, object]:
    return {"dir": dir, **options}


@final
class Cluster:
    """Nodes in this process and in a temporary folder, which a test can stop and restart.

    ``with`` closes them and deletes their files. See docs/guides/testing-applications.md.

    Attributes:
        urls: The ``quorumlite:`` URL of each node, for code that opens the node itself.
    """

    def __init__(self, size: int, options: dict[str, Any]) -> None:
        self._native = _quorumlite.create_cluster(tempfile.gettempdir(), size)
        self._options = options
        self._nodes: dict[int, Node] = {}
        self.urls: list[str] = self._native.urls

    @classmethod
    def start(cls, size: int = 3, **options: Unpack[Options]) -> Self:
        """Start ``size`` voters, from 1 to 9, and return when they have elected a leader.

        ``options`` are those of ``open``, and apply to each node.

        Raises:
            Error: As for ``open``.
        """
        cluster = cls(size, dict(options))
        try:
            cluster.restart()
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
        return self._native.leader().wait()

    def stop(self, index: int) -> None:
        """Disconnect and close a node. Further calls do nothing.

        If the application has opened it too, that handle stays disconnected until the restart.
        """
        node = self.nodes[index]
        self._native.stop(index % len(self.urls)).wait()
        node.close()

    def restart(self, *indexes: int) -> None:
        """Stop these nodes if they run, and open them together. By default, open all stopped ones.

        It waits for a leader, so a majority must be running afterwards.

        Raises:
            Error: As for ``open``.
        """
        chosen = [range(len(self.urls))[index] for index in indexes]
        options = [_with_defaults(url, **self._options) for url in self.urls]
        _exit.prepare()
        for index, native in enumerate(self._native.restart(chosen, options).wait()):
            if native is not None:
                self._nodes[index] = Node._of(native, self.urls[index])

    def close(self) -> None:
        """Close all nodes, and delete their files."""
        for node in self.nodes:
            node.close()
        self._native.close().wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        self.close()
