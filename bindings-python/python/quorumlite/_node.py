"""``open``: the entry point of the synchronous API."""

from __future__ import annotations

import os
from typing import Unpack

from . import _exit, _quorumlite
from ._generated import expand_options
from ._sync.node import Node
from ._types import Path
lazy from ._options import Options


@expand_options
def open(dir: Path, **options: Unpack[Options]) -> Node:
    """Open a node in the data directory ``dir``, which may be a ``quorumlite:`` URL.

    Without ``listen`` the node is standalone and does not use the network. If any process already
    has the directory open, the result is another handle on the same node. When the process that
    runs the node exits, another one takes over.

    The database is the plain file ``main.db`` in that directory. Any SQLite can read it, but
    only the node and ``dbapi2.connect`` can write to it.

    Raises:
        ConfigError: An option is invalid, or the directory cannot be used.
        UnavailableError: The cluster cannot be reached in time.
        ForbiddenError: The cluster rejects this node, for example because of a wrong secret.
        CorruptionError: The directory is damaged.

    Examples:
        >>> with quorumlite.open("data/app") as standalone:
        ...     standalone.query("SELECT 1 + 1")[0][0]
        2

        Each member of a cluster has its own ``listen``, and the same ``peers`` and ``secret``:

        >>> peers = ["10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"]
        >>> member = quorumlite.open(
        ...     "data/n1", listen=peers[0], peers=peers, secret=os.environ["DB_SECRET"]
        ... )  # doctest: +SKIP
    """
    _exit.prepare()
    return Node._of(_quorumlite.open({"dir": dir, **options}).wait(), os.fspath(dir))


@expand_options
def open_shared(dir: Path, **options: Unpack[Options]) -> Node:
    """Like ``open``, for short connections: the node lingers after the last ``close``."""
    _exit.prepare()
    return Node._of(_quorumlite.open({"dir": dir, **options}, True).wait(), os.fspath(dir))


# The name in the error for an unknown option.
open_shared.__qualname__ = "connect"
