"""Redirection without the import and the warnings, for a native library that lacks them."""

import os
import sys

from .. import _quorumlite as native
from .._generated import expand_options


def _install(paths):
    paths = os.environ.get("QUORUMLITE_DATABASES", "").split(os.pathsep) + paths
    search = [os.path.join(os.path.dirname(__file__), "startup"), os.environ.get("PYTHONPATH")]
    return {
        "QUORUMLITE_DATABASES": os.pathsep.join({os.path.realpath(p): 0 for p in paths if p}),
        "PYTHONPATH": os.pathsep.join(filter(None, search)),
    }


def _open(file, position, is_connecting):
    options = {"dir": f"{file}.quorumlite", "timeout": 60}
    for name in "node_id", "listen", "secret", "join", "peers":
        if value := os.environ.get(f"QUORUMLITE_{name.upper()}"):
            options[name] = value.split(",") if name in ("join", "peers") else value
    if is_connecting:
        open(file, "ab").close()
        print(f"quorumlite: redirected {file}", file=sys.stderr)
    return expand_options(_start)(**options)


def _start(dir: str, **options: object) -> object:
    return native.open({"dir": dir, **options}, True)


def _run_tool(arguments, run_tool=native.run_tool):
    if arguments[:1] != ["run"]:
        return run_tool(arguments)
    end = arguments.index("--")
    os.environ.update(_install(arguments[2:end:2]))
    os.execvp(arguments[end + 1], arguments[end + 1 :])


native.redirect_install, native.redirect_open, native.run_tool = _install, _open, _run_tool
native.redirect_resolve, native.redirect_finish = os.path.realpath, lambda: None
native.redirect_is_member = lambda _: bool(os.environ.get("QUORUMLITE_LISTEN"))
