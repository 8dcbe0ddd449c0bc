"""The nodes of this process that Django's connections use.

Django closes its connections after each request. A node stays open: it is a member of its cluster.
"""

import os
from typing import Any

from .._node import open
from .._sync.node import Node

# Keyed by process, because a child cannot use its parent's nodes.
_open: dict[tuple[int, str], Node] = {}


def opened(name: str, **options: Any) -> Node:
    """Return the node of the directory `name`. The first call opens it with `options`."""
    key = os.getpid(), name
    if node := _open.get(key):
        return node
    new = open(name, **options)
    # Another thread may have opened the same directory concurrently.
    node = _open.setdefault(key, new)
    if node is not new:
        new.close()
    return node


def close(name: str) -> None:
    """Close the node of the directory `name`, if it is open."""
    node = _open.pop((os.getpid(), name), None)
    if node is not None:
        node.close()
