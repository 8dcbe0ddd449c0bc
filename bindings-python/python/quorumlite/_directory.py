"""Offline operations on a data directory."""

from . import _quorumlite
from ._generated import CheckReport, Recovery, make_check_report, make_recovery
from ._types import Path


def check(dir: Path) -> CheckReport:
    """Verify a data directory that no node has open.

    This checks log checksums, every database page, their consistency with each other, and the
    directory's identity. Nothing changes apart from SQLite's own crash recovery. Damage is reported
    as a ``Finding``.

    Raises:
        ConfigError: The directory is in use (``CONFIG_IN_USE``) or holds no node.
    """
    return make_check_report(_quorumlite.check(dir))


def recover_lost_quorum(dir: Path) -> Recovery:
    """Turn a closed data directory into a new one-member cluster with the same data.

    Use it only after a majority is permanently lost: **writes that only the lost nodes had are
    lost**. Choose the most up-to-date directory (see ``CheckReport``) and keep a copy of it. Then
    open the node and join empty directories to it; old members are refused. If the process crashes
    midway, call this again.

    Raises:
        ConfigError: The directory is in use or holds no member of a cluster.
        CorruptionError: The directory is damaged.
    """
    return make_recovery(_quorumlite.recover_lost_quorum(dir))


def sign_out(dir: Path, *, discard_pending: bool = False) -> None:
    """Remove the databases and the outbox of a dial-out replica that is not open.

    This is ``Node.sign_out`` without a token. It does nothing if the directory has no node.

    Raises:
        ConfigError: Writes are pending and ``discard_pending`` is not set
            (``CONFIG_PENDING_WRITES``), the directory is in use (``CONFIG_IN_USE``), or it belongs
            to another kind of node.
    """
    _quorumlite.sign_out_directory(dir, discard_pending)
