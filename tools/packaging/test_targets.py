"""Checks the files that must agree on how each target is built."""

import re
from itertools import takewhile

from project import ROOT, run
from targets import TARGETS


def test_node_js_loads_the_package_of_each_platform():
    loader = (ROOT / "bindings-node/ts/native.ts").read_text()
    loaded = re.findall(r'=== "(.+)"\) return require\("@quorumlite/(.+)"\)', loader)
    assert loaded == [(target.npm, target.npm) for target in TARGETS.values()]


def tool_dependencies(package):
    """The dependencies of the tool, with the features that a build of `package` gives them."""
    options = ["--locked", "--edges=no-dev", "--no-dedupe", "--prefix=depth", "--format= {p} {f}"]
    tree = run("cargo", "tree", "--package", package, *options, capture=True)
    rows = (line.split(" ", 1) for line in tree.splitlines())
    depth = next(int(depth) for depth, name in rows if name.startswith("quorumlite-cli "))
    return {name for _, name in takewhile(lambda row: int(row[0]) > depth, rows)}


def test_the_packages_share_one_compilation_of_the_core():
    expected = tool_dependencies("quorumlite-cli")
    for binding in "python", "node", "uniffi":
        assert tool_dependencies(f"quorumlite-{binding}") == expected, (
            "see core/tool/cli/Cargo.toml"
        )
