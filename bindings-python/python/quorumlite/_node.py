"""``open``: the entry point of the synchronous API."""

from __future__ import annotations

import os
from collections.abc import Sequence

from . import _exit, _quorumlite
from ._stores import Backups, Restore
from ._sync.node import Node
from ._types import Consistency, Path, Role


def open(
    dir: Path,
    *,
    node_id: str | None = None,
    listen: str | None = None,
    advertise: str | None = None,
    join: Sequence[str] | None = None,
    peers: Sequence[str] | None = None,
    secret: str | None = None,
    ca: Path | None = None,
    cert: Path | None = None,
    key: Path | None = None,
    insecure: bool = False,
    announce: bool = False,
    socket: bool = True,
    role: Role = "voter",
    failure_domain: str | None = None,
    voters: int | None = None,
    timeout: float | None = None,
    consistency: Consistency = "session",
    max_log_bytes: int | None = None,
    check_interval: float | None = None,
    boot: Path | None = None,
    backups: Backups | None = None,
    restore: Restore | None = None,
) -> Node:
    """Open a node in the data directory ``dir``, which is created if it does not exist.

    Without ``listen`` the node is standalone: a replicated log of one, and no network at all.
    Opening a directory that is open in this process already gives another handle on the same node.

    While the node is open, another SQLite, Python's own ``sqlite3`` included, finds the database
    file inside the directory locked and leaves it alone: read through the node.

    Args:
        dir: The data directory. Two processes never share one.
        node_id: The name of this node in its cluster, 1 to 64 of ``a-z A-Z 0-9 . _ -``. By default
            it is made once and kept in the directory.
        listen: The address, ``"host:port"``, to listen at for other nodes.
        advertise: The address at which other nodes reach this one; by default ``listen``.
        join: Addresses of members of the cluster to join. Joining again is harmless; an empty
            directory with a ``join`` list never starts a cluster of its own.
        peers: The addresses of all first nodes of the cluster, this one's too: the same list on
            each of them. They may start in any order, and a new cluster begins once all have met.
        secret: A secret that all nodes share; it encrypts and authenticates their connections.
        ca: PEM file of the authority that signed every node's certificate; with ``cert`` and
            ``key``, instead of ``secret``.
        cert: PEM file of this node's certificate chain.
        key: PEM file of this node's private key.
        insecure: Allow plain TCP beyond loopback. Anyone who reaches the port can read and write.
        announce: Say on the local network (multicast DNS) where this node is. Others find it there
            with ``"_quorumlite._tcp.local"`` in ``join``. Needs ``secret``, or ``ca``, ``cert`` and
            ``key``, which decide who belongs to the cluster.
        socket: Let the command line tool attach to the running node, through a socket in its
            directory that only this user can use.
        role: ``"voter"``, or ``"learner"`` for a copy that does not vote.
        failure_domain: A label for what fails together with this node: its machine, rack or zone.
            A cluster that keeps its voters by itself spreads them over the labels.
        voters: How many members vote in the cluster that this node begins (3, 5, 7 or 9); others
            wait as learners. By default all vote that are opened as voters. Changes nothing where
            the cluster is there already: ``keep_voters`` does.
        timeout: Seconds that ``open`` waits until the node has joined and can serve, and the
            default deadline of every call; 10 by default.
        consistency: The level of reads that do not name one.
        max_log_bytes: How large the Raft log may grow before its applied and durable part is
            purged; 32 MiB by default.
        check_interval: How often, in seconds, this node has all replicas hash their content and
            compare while it leads (at least 1); by default never. ``Status.divergence`` says what
            was found.
        boot: An SQLite file, such as a backup, with whose content an empty directory begins: a
            standalone database, or a new cluster, whose other members join this node. A directory
            that has a database already stays as it is.
        backups: Has the cluster backed up to an object store or a folder while this node leads:
            give it to every voter. ``Status.backup_error`` and events say what fails.
        restore: Backups with whose content an empty directory begins, as with ``boot``.

    Raises:
        ConfigError: An option is wrong, or options contradict each other.
        TimeoutError: The node could not join or find a leader in time.
        Error: The directory cannot be used; the message says why.
    """
    _exit.prepare()
    operation = _quorumlite.open(
        dir,
        node_id,
        listen,
        advertise,
        join,
        peers,
        secret,
        ca,
        cert,
        key,
        insecure,
        announce,
        socket,
        role,
        failure_domain,
        voters,
        timeout,
        consistency,
        max_log_bytes,
        check_interval,
        boot,
        backups,
        restore,
    )
    return Node._of(operation.wait(), os.fspath(dir))
