"""Checks the files that keep their own list of targets."""

import re

from project import ROOT
from targets import TARGETS


def test_node_js_loads_the_package_of_each_platform():
    loader = (ROOT / "bindings-node/ts/native.ts").read_text()
    loaded = re.findall(r'=== "(.+)"\) return require\("@quorumlite/(.+)"\)', loader)
    assert loaded == [(target.npm, target.npm) for target in TARGETS.values()]
