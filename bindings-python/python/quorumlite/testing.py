"""A real cluster for an application's tests. See docs/guides/testing-applications.md.

    with quorumlite.testing.Cluster.start() as cluster:
        cluster.stop(cluster.leader())

With pytest, use the fixture ``quorumlite_cluster``.
"""

from ._async.testing import AsyncCluster
from ._sync.testing import Cluster

__all__ = ["AsyncCluster", "Cluster"]
