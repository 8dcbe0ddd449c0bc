"""Runs whole applications on SQLite and under `quorumlite run`. See tests/apps/README.md."""

import argparse
import os
import signal
import subprocess
import sys
import time
import traceback
from pathlib import Path

from . import tables, timing
from .application import load, names
from .machines import FAILURES, create_machines
from .packages import ROOT, install
from .run import Run

MODES = ["original", "single", "failover"]


def test(application, mode, options):
    """Prints the outcome, and returns whether the run has passed."""
    folder = application.home / "runs" / mode
    tool = None if mode == "original" else options.tool
    started = time.monotonic()
    try:
        with create_machines(application, folder, tool, 3 if mode == "failover" else 1) as machines:
            outcome = f"passed ({Run(application, machines, options.timeout).execute()})"
    except Exception as error:
        reason = error if isinstance(error, FAILURES) else traceback.format_exc()
        outcome = f"FAILED: {reason}\nSee {folder}"
    seconds = time.monotonic() - started
    print(f"{application.home.name:16}{mode:9}{seconds:4.0f} s  {outcome}", flush=True)
    return outcome.startswith("passed")


def measure(application, home, env, options):
    cells = timing.measure(application(home, env), application(home, env), options)
    print(f"{home.name:16}{' | '.join(cells)}", flush=True)
    if options.table:
        tables.update(options.table, "Round trip", [tables.link(application), *cells])


def parse_options():
    def path(text):
        return Path(text).resolve()

    cache = path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "apps/services"
    parser = argparse.ArgumentParser(prog="services", description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", help=f"default: {' '.join(names())}")
    add("--modes", nargs="*", choices=MODES, default=MODES, help="default: all; none only installs")
    add("--measure", action="store_true", help="time requests instead of running the modes")
    add("--requests", type=int, default=100, help="how many of each kind to time; default: 100")
    add("--tool", type=path, help="the path of `quorumlite`, with the extension beside it")
    add("--table", type=path, help="the page whose tables get the results")
    add("--cache", type=path, default=cache, help="the folder for the installations")
    add("--python", default="3.13", help="the version or path of the applications' Python")
    add("--timeout", type=int, default=180, help="seconds for one step; default: 180")
    options = parser.parse_args()
    known = [name for name in names() if not options.measure or load(name).typical_read]
    for name in set(options.names) - set(known):
        parser.error(f"{name} is not one of {', '.join(known)}")
    options.names = options.names or known
    if set(options.modes) - {"original"} and not options.tool:
        parser.error("--measure and the modes single and failover need --tool")
    return options


def main():
    options = parse_options()
    # Unwinding kills the processes of the current run.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    failed = []
    for name in options.names:
        application, home = load(name), options.cache / name
        if application.needs_root and os.geteuid() != 0:
            print(f"{name:16}not run, because it needs root", flush=True)
            continue
        try:
            env = install(home, application.packages, options)
        except (OSError, subprocess.CalledProcessError) as error:
            print(error, getattr(error, "stdout", ""), file=sys.stderr)
            failed.append(f"{name} (installation)")
            continue
        if options.measure:
            measure(application, home, env, options)
            continue
        outcomes = {mode: test(application(home, env), mode, options) for mode in options.modes}
        failed += [f"{name} ({mode})" for mode in outcomes if not outcomes[mode]]
        if options.table:
            version = application.packages[0].version(home)
            tables.record_outcomes(options.table, application, version, map(outcomes.get, MODES))
    if failed:
        sys.exit(f"FAILED: {', '.join(failed)}")


if __name__ == "__main__":
    main()
