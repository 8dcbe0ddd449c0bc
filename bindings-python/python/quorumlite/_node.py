"""``open``: the entry point of the synchronous API."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from . import _exit, _quorumlite
from ._generated import Options, expand_options
from ._sync.node import Node
from ._types import Path

if TYPE_CHECKING:
    from typing_extensions import Unpack


@expand_options
def open(dir: Path, **options: Unpack[Options]) -> Node:
    """Open a node in the data directory ``dir``.

    Without ``listen`` the node is standalone and does not use the network. If any process already
    has the directory open, the result is another handle on the same node. When the process that
    runs the node exits, another one takes over.

    While the node is open, another SQLite library, including Python's ``sqlite3``, finds the
    database file locked: read through the node.

    Raises:
        ConfigError: An option is invalid, or options contradict each other.
        TimeoutError: The node could not join or find a leader in time.
        Error: The directory cannot be used; the message says why.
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
