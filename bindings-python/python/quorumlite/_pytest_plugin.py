"""The fixtures that pytest finds through this package's entry point."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from .testing import Cluster


@pytest.fixture
def quorumlite_cluster() -> Iterator[Cluster]:
    """Three temporary nodes that the test can stop and restart: a quorumlite.testing.Cluster."""
    from .testing import Cluster

    with Cluster.start() as cluster:
        yield cluster
