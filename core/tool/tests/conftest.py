from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import harness
import pytest
from machines import Machine

if TYPE_CHECKING:
    from deployments import Deployment, Member

pytest_plugins = ["shared_fixtures"]
pytest.register_assert_rewrite("deployments")

# This suite runs beside that of the Python package (docs/testing.md, "Ports").
harness.first_port = 10_000


@pytest.fixture
def alone(machines: list[Machine]) -> Machine:
    """A machine that founds a cluster of its own."""
    del machines[0].variables["QUORUMLITE_PEERS"]
    return machines[0]


@pytest.fixture
def deployment(tmp_path: Path) -> Iterator[Deployment]:
    """Three machines for `run --instances one`, which have not started."""
    import deployments  # Only now are its assertions rewritten.

    deployment = deployments.Deployment(tmp_path)
    with deployments.cleaning_up(deployment.members):
        yield deployment


@pytest.fixture
def single(tmp_path: Path) -> Iterator[Member]:
    """A machine for `run` without a cluster, which has not started."""
    import deployments  # Only now are its assertions rewritten.

    member = deployments.Member(tmp_path / "single")
    with deployments.cleaning_up([member]):
        yield member
