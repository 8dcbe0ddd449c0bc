"""What is done to a data directory that no node has open."""

from __future__ import annotations

from typing import TYPE_CHECKING

from . import _quorumlite
from ._generated import CheckReport, Recovery, make_check_report, make_recovery

if TYPE_CHECKING:
    from ._types import Path


def check(dir: Path) -> CheckReport:
    """Check the data directory ``dir``, which no node may have open.

    Looks at the checksums of the log, every page of the database, whether the two belong together,
    and the directory's identity; reads all of it once, and changes nothing but what SQLite itself
    mends after a crash. What is wrong with the data is no exception but a ``Finding``.

    Raises:
        ConfigError: The directory is in use (``CONFIG_IN_USE``) or holds no node.
    """
    return make_check_report(_quorumlite.check(dir))


def recover_lost_quorum(dir: Path) -> Recovery:
    """Make the data directory ``dir`` the start of a new cluster, with all the data that it has.

    For a cluster that lost its majority for good, and for nothing else: **what only the lost nodes
    had is lost**. No node may have the directory open; take the copy that knows most (see
    ``CheckReport``), and keep a copy of the directory. Afterwards open the node and let empty
    directories join it. Members of the old cluster are refused. After a crash in the middle, call
    this again.

    Raises:
        ConfigError: The directory is in use or holds no member of a cluster.
        CorruptionError: The directory is damaged.
    """
    return make_recovery(_quorumlite.recover_lost_quorum(dir))
