"""The check of a cluster must fail for programs that only look like its members."""

import host_check
import pytest
from project import PackagingError


def test_three_standalone_nodes_are_not_a_cluster(tmp_path):
    with pytest.raises(PackagingError, match="a cluster of its own"):
        host_check.cluster(tmp_path, "sh", "-c", 'echo "1 rows; n$0 leads"')


def test_output_from_before_the_leader_was_killed_is_not_a_failover(tmp_path):
    with pytest.raises(PackagingError, match="member 2 does not get a new leader"):
        host_check.cluster(tmp_path, "sh", "-c", 'yes "1 rows; n1 leads" | head -n 9')
