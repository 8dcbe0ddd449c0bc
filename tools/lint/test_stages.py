"""`.ci/stages`, with a stand-in for make and for the check of the toolchains."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

STAGES = Path(__file__).resolve().parents[2] / ".ci/stages"

MAKE = """#!/bin/sh
echo "$1" >>ran
[ "$1" != rust-test ] || echo "$REPORTED" >>"$QUORUMLITE_SKIP_LOG"
[ "$1" != "$FAILING" ]
"""
HAVE = """#!/bin/sh
[ "$1" != "$MISSING" ]
"""


@pytest.fixture
def stages(tmp_path):
    """Runs the script with these variables, and returns its result and the targets that ran."""
    script = shutil.copy(STAGES, tmp_path)
    for name, text in {"make": MAKE, "have": HAVE}.items():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)

    def run(suite, **variables):
        env = {"PATH": os.environ["PATH"], "MAKE": "./make", **variables}
        done = subprocess.run(
            [script, suite], cwd=tmp_path, env=env, capture_output=True, text=True, check=False
        )
        return done, (tmp_path / "ran").read_text().split()

    return run


def test_every_stage_is_a_target_and_is_timed(stages):
    done, ran = stages("full", CI="1")
    assert done.returncode == 0
    summary = done.stdout.split("==== summary")[1].split()
    assert {"rust-test", "rust-test-slow", "sim-bugs"} < set(ran) < set(summary)
    root = STAGES.parents[1]
    makefiles = [root / "Makefile", *root.glob("*/targets.mk"), *root.glob("*/*/targets.mk")]
    rules = "\n".join(path.read_text() for path in makefiles)
    assert [target for target in ran if f"\n{target}:" not in rules] == []


@pytest.mark.parametrize(("flags", "continues"), [(" --no-print-directory", False), ("k", True)])
def test_only_make_k_continues_after_a_failure(stages, flags, continues):
    done, ran = stages("quick", FAILING="lint", MAKEFLAGS=flags)
    assert done.returncode == 1
    assert ("rust-test" in ran) == continues


def test_nothing_follows_a_failed_build(stages):
    done, ran = stages("full", FAILING="rust-build", MAKEFLAGS="k")
    assert done.returncode == 1
    assert set(ran) == {"rust-build", "tools"}


@pytest.mark.parametrize(("ci", "status"), [("", 0), ("1", 1)])
def test_a_missing_toolchain_fails_only_in_ci(stages, ci, status):
    done, ran = stages("quick", MISSING="node", CI=ci)
    assert done.returncode == status
    assert "node-test" not in ran
    assert "NOT TESTED" in done.stdout.split("==== summary")[1]


@pytest.mark.parametrize(("line", "status"), [("NOT TESTED: a disk", 1), ("SKIPPED: SQL logic", 0)])
def test_ci_allows_skipping_only_optional_tests(stages, line, status):
    done, _ = stages("quick", REPORTED=line, CI="1")
    assert done.returncode == status
    assert line in done.stdout
