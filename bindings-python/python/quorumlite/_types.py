"""What goes into a call and what comes out of it."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from ._ready import Ready
from ._record import Record

Value: TypeAlias = int | float | str | bytes | bytearray | memoryview | None
"""What can be stored. A ``bool`` is an ``int``; nothing else is guessed."""

Params: TypeAlias = Sequence[Value] | Mapping[str, Value] | None
"""A sequence binds to ``?``, a mapping to ``:name``, ``@name`` or ``$name``."""

Statement: TypeAlias = str | tuple[str] | tuple[str, Params] | list[Any]
"""A statement of a batch: ``"sql"`` or ``("sql", params)``."""

# Unions of Literals and not Literals of many: stubtest wants the same at run time as in types.
Consistency: TypeAlias = (
    Literal["none"]
    | Literal["session"]
    | Literal["weak"]
    | Literal["linearizable"]
    | Literal["strong"]
)
"""How fresh the answer of a read must be."""

Role: TypeAlias = Literal["voter"] | Literal["learner"]
"""What a node does in its cluster."""

TransactionMode: TypeAlias = Literal["optimistic"] | Literal["immediate"]
"""What a transaction does about others who write at the same time."""

BackupFormat: TypeAlias = Literal["sqlite"] | Literal["sql"]
"""What a backup is: a database file, or a text of statements."""

Path: TypeAlias = str | os.PathLike[str]
"""The path of a file or a directory."""


class Member(Record):
    """One member of the cluster."""

    node_id: str
    """Its id."""
    address: str
    """Its address; empty for a standalone node."""
    role: Role
    """Whether it votes."""
    reachable: bool | None
    """Whether it answers; ``None`` where it was not asked."""
    applied_index: int | None
    """The index that it has applied, where known."""
    lag: int | None
    """How many entries of the leader's log it lacks; only the leader knows."""
    round_trip_us: int | None
    """How long it took to answer, in microseconds."""
    clock_offset_us: int | None
    """How far its clock is ahead of this node's, in microseconds (negative: behind)."""
    version: str | None
    """The version of the library that it runs, where known."""
    snapshot: SnapshotProgress | None
    """The copy of the database that this node sends it; none where it sends none."""


class Status(Record, Ready):
    """What a node knows about itself and its cluster."""

    node_id: str
    """This node's id."""
    cluster_id: str
    """The cluster's id, 32 hexadecimal digits."""
    role: Role
    """Whether this node votes."""
    state: str
    """``leader``, ``follower``, ``candidate``, ``learner`` or ``stopped``."""
    leader_id: str | None
    """The node that leads, as far as this node knows."""
    term: int
    """The current Raft term."""
    not_serving: str | None
    """Why writes, and reads that need the leader, fail here now, and what to do about it."""
    last_log_index: int
    """The index of the last entry in this node's log (0 where it is empty)."""
    commit_index: int
    """The index up to which this node knows entries to be committed."""
    applied_index: int
    """The index up to which entries are applied to this node's database."""
    durable_index: int
    """The index up to which the database survives a power cut without the log."""
    purged_index: int
    """The last index that was purged from the log."""
    log_bytes: int
    """Bytes of log on disk."""
    waiting_proposals: int
    """Writes that wait until the leader, if this node is it, puts them into the log."""
    waiting_entries: int
    """Committed entries that wait until they are applied here."""
    running_reads: int
    """Reads and streams that this node carries out now."""
    waiting_reads: int
    """Those that wait in line for their turn."""
    address: str | None
    """The address at which other nodes reach this one; none for a standalone node."""
    checked_index: int
    """The latest log index at which this replica was found equal to the others; 0 for never."""
    divergence: str | None
    """The first difference between replicas that was found; see the option ``check_interval``."""
    last_refusal: str | None
    """Why the last peer that was turned away at this node's port was turned away."""
    clock_warning: str | None
    """That clocks of members, or the time of the last command and this clock, are far apart."""
    backup_index: int
    """The log index up to which automatic backups can be restored, as seen while this node led."""
    backup_error: str | None
    """Why they fail, while this node leads and they do."""
    version: str
    """The version of Quorumlite."""
    sqlite_version: str
    """The version of SQLite in it."""
    apply_level: int
    """The newest apply level that this version knows: what log entries can mean to it."""
    cluster_level: int
    """What log entries mean in the cluster now; it rises once all members know a newer level."""
    fingerprint: str
    """Of all else that decides what a write does: SQLite, functions, limits, the platform; members
    replicate only where this is equal."""
    voters: int | None
    """How many voters the cluster keeps by itself, if it does; see ``Node.keep_voters``."""
    halted: Halted | None
    """Where this node has stopped applying, if it has; see ``Node.void_command``."""
    snapshot: SnapshotProgress | None
    """The snapshot that this node receives, or the last one; none since it was opened."""
    members: list[Member]
    """All members, as they were when last asked; ``Node.members`` asks them now."""


class Halted(Record):
    """A command that this node does not apply any more, nor anything after it."""

    index: int
    """The index of its entry in the log."""
    attempts: int
    """How often it was tried."""
    reason: str
    """What came of it."""


class SnapshotProgress(Record):
    """How far a copy of the database is on its way."""

    total_bytes: int
    """Bytes of the whole database."""
    present_bytes: int
    """How many of them are there."""
    received_bytes: int
    """What had to be sent for it: less where this node had an old copy, and it is compressed."""


class Event(Record):
    """Something that has happened on a node or in its cluster."""

    kind: str
    """``leader_changed``, ``member_joined``, ``member_removed``, ``member_changed``,
    ``peer_unreachable``, ``peer_reachable``, ``stopped``, ``halted``, ``resumed``,
    ``command_voided``, ``diverged``, ``snapshot_begun``, ``snapshot_installed``, ``backup_made``,
    ``backup_failed`` or ``missed``."""
    node_id: str | None
    """The node that it is about."""
    term: int | None
    """The Raft term in which a node leads."""
    index: int | None
    """The log index of the command that is halted or was taken back."""
    missed: int
    """How many events were lost, where the kind is ``missed``."""
    message: str
    """The same in a sentence, for people."""


class ContentHash(Record):
    """A hash of the logical content (schema and rows) of a database."""

    hash: str
    """SHA-256, 64 hexadecimal digits."""
    index: int
    """The applied index that the hash belongs to."""


class BackupProgress(Record):
    """How far a backup is; given to ``progress`` of ``Node.backup``."""

    stage: str
    """``copy``, ``vacuum``, ``check``, ``dump`` or ``compress``, in this order."""
    done: int
    """Bytes of this stage that are done."""
    total: int
    """Bytes that this stage reads."""


class BackupSummary(Record):
    """What a file has in it; given by ``Node.backup`` and ``Node.load``."""

    index: int
    """The log index at which that is the content: all that was written up to there."""
    bytes: int
    """Its size."""


if TYPE_CHECKING:
    from ._quorumlite import _MemberFields, _StatusFields


def _make_progress(fields: tuple[int, int, int] | None) -> SnapshotProgress | None:
    return None if fields is None else SnapshotProgress(*fields)


def make_members(fields: list[_MemberFields]) -> list[Member]:
    """Build members from the native module's answer."""
    return [
        Member(
            node_id=m["node_id"],
            address=m["address"],
            role=m["role"],
            reachable=m["reachable"],
            applied_index=m["applied_index"],
            lag=m["lag"],
            round_trip_us=m["round_trip_us"],
            clock_offset_us=m["clock_offset_us"],
            version=m["version"],
            snapshot=_make_progress(m["snapshot"]),
        )
        for m in fields
    ]


def make_status(
    fields: _StatusFields,
    members: list[_MemberFields],
    snapshot: tuple[int, int, int] | None,
    halted: tuple[int, int, str] | None,
) -> Status:
    """Build a status from the native module's answer."""
    return Status(
        **fields,
        members=make_members(members),
        halted=None if halted is None else Halted(*halted),
        snapshot=_make_progress(snapshot),
    )
