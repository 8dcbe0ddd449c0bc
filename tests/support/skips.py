"""Skips for a missing package, program or right. `make test` lists them, and fails in CI."""

import importlib.util
import os
from typing import Any, NoReturn

import pytest


def _report(missing: str) -> str:
    with open(os.environ.get("QUORUMLITE_SKIP_LOG", os.devnull), "a") as log:
        log.write(f"NOT TESTED: the Python tests that need {missing}\n")
    return f"needs {missing}"


def skip_without(missing: str) -> NoReturn:
    """Skip the test or the module, because this machine lacks something."""
    pytest.skip(_report(missing), allow_module_level=True)


def require_root() -> None:
    """Skip the test unless root runs it."""
    if os.geteuid() != 0:
        skip_without("root")


def import_or_skip(module: str) -> Any:
    """Import a module of the extra `dev`."""
    try:
        return pytest.importorskip(module)  # noqa: TID251
    except pytest.skip.Exception:
        _report(module)
        raise


def needs(module: str) -> pytest.MarkDecorator:
    """Mark a test whose child process imports a module of the extra `dev`."""
    is_missing = importlib.util.find_spec(module) is None
    return pytest.mark.skipif(is_missing, reason=_report(module) if is_missing else "")
