"""The command line tool: ``quorumlite --help``, or ``python -m quorumlite --help``."""

import os
import signal
import sys

from . import _quorumlite


def main() -> int:
    """Run the tool with the arguments of this process, and return its exit status."""
    # Behave like the standalone program. Python's handler would defer Ctrl-C.
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    if sys.platform != "win32":
        signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
    # The executable is the interpreter, so `run` cannot find the extension beside it.
    suffix = {"win32": "dll", "darwin": "dylib"}.get(sys.platform, "so")
    extension = os.path.join(os.path.dirname(__file__), "extension", f"quorumlite.{suffix}")
    os.environ.setdefault("QUORUMLITE_EXTENSION", extension)
    return _quorumlite.run_tool(sys.argv[1:])


if __name__ == "__main__":
    sys.exit(main())
