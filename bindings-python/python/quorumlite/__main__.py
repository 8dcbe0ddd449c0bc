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
    # Under `run`, an interpreter that lacks this package uses this copy.
    os.environ["QUORUMLITE_PYTHON_PACKAGE"] = os.path.dirname(__file__)
    return _quorumlite.run_tool(sys.argv[1:])


if __name__ == "__main__":
    sys.exit(main())
