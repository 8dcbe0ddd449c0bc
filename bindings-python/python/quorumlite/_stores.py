"""``Backups`` and ``Restore``: the options of automatic backups, and of beginning with one."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, final

if TYPE_CHECKING:
    from datetime import datetime

    from ._types import Path


@final
class Backups:
    """Where and how a cluster backs itself up: ``open(dir, backups=Backups(url))``.

    Args:
        url: ``s3://bucket/prefix``, ``gs://bucket/prefix``, ``az://container/prefix``, or the path
            of a folder.
        options: Of the store, such as ``endpoint``, ``region``, ``access_key_id`` and
            ``secret_access_key``. They go before what the environment says.
        key: Everything is encrypted with this random text of at least 16 bytes. Without it nothing
            can be restored.
        interval: Seconds from one full backup to the next; an hour by default.
        continuous: How often, in seconds, what was written meanwhile is sent after it; 1 by
            default, 0 for never.
        keep: How many full backups stay, each with the log after it; 24 by default.
        only_if_changed: Leave a full backup out where nothing was written since the last.
        timestamped: Give each full backup a name of its own. Otherwise each takes the place of the
            one before, and no log is sent.
        compress: Compress it (LZ4).
    """

    def __init__(
        self,
        url: Path,
        *,
        options: Mapping[str, str] | None = None,
        key: str | None = None,
        interval: float | None = None,
        continuous: float | None = None,
        keep: int | None = None,
        only_if_changed: bool = True,
        timestamped: bool = True,
        compress: bool = True,
    ) -> None:
        self.url = os.fspath(url)
        self.options = dict(options or {})
        self.key = key
        self.interval = interval
        self.continuous = continuous
        self.keep = keep
        self.only_if_changed = only_if_changed
        self.timestamped = timestamped
        self.compress = compress


@final
class Restore:
    """What an empty directory begins with: ``open(dir, restore=Restore(url))``.

    Args:
        url: As for ``Backups``; or the path of one full backup out of a store, or of an SQLite
            file.
        options: As for ``Backups``.
        key: As for ``Backups``.
        to_index: The content at this index of the log, in place of the latest.
        to_time: The content at this time, in place of the latest. It needs a time zone.
        cluster: The id of the cluster, where several have written there.
        or_empty: Begin an empty database where the store answers and has no backup at all, as at
            the very first start. Otherwise that is an error.
    """

    def __init__(
        self,
        url: Path,
        *,
        options: Mapping[str, str] | None = None,
        key: str | None = None,
        to_index: int | None = None,
        to_time: datetime | None = None,
        cluster: str | None = None,
        or_empty: bool = False,
    ) -> None:
        self.url = os.fspath(url)
        self.options = dict(options or {})
        self.key = key
        self.to_index = to_index
        self.to_time = to_time
        self.cluster = cluster
        self.or_empty = or_empty
