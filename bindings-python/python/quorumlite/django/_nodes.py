"""The nodes of this process that Django's connections use.

Django closes its connections after each request. A node stays open: it is a member of its cluster.
"""

from __future__ import annotations

import os
from typing import Any

from .._node import open
from .._sync.node import Node

# By process: what its parent had open is of no use to a child.
_open: dict[tuple[int, str], Node] = {}


def opened(name: str, options: dict[str, Any]) -> Node:
    """Give the node of the directory `name`. The first who asks opens it, with `options`."""
    key = os.getpid(), name
    node = _open.get(key)
    if node is not None and not node.closed:
        return node
    new = open(name, **options)
    if node is not None:
        _open.pop(key, None)
    # Another thread may have been as fast: both have opened the same.
    node = _open.setdefault(key, new)
    if node is not new:
        new.close()
    return node


def close(name: str) -> None:
    """Close the node of the directory `name`, if it is open."""
    node = _open.pop((os.getpid(), name), None)
    if node is not None:
        node.close()
