"""Runs real applications on their own SQLite driver and on Quorumlite. See README.md."""

import argparse
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

import installation
import jvm
import modes

MODES = {"single": modes.single, "failover": modes.failover}
TABLE_HEADER = """\
| scenario | versions | scale | original driver | one node | three nodes, leader killed |
|---|---|---|---|---|---|
"""


def test(scenario, options):
    """Returns the outcome of each mode that ran."""
    outcomes = {}

    def attempt(mode, function, *arguments):
        started = time.monotonic()
        value, details = None, ""
        with modes.Run(scenario, mode, options) as run:
            try:
                value = function(run, *arguments)
                outcomes[mode] = "passed"
            except (modes.CheckError, OSError) as error:
                reason, _, output = str(error).partition("\n")
                outcomes[mode] = f"FAILED: {reason}"
                details = f"\n{output}\nSee {run.folder}"
        seconds = time.monotonic() - started
        print(f"{scenario.name:30}{mode:9}{seconds:5.0f} s  {outcomes[mode]}{details}", flush=True)
        return value

    if expected := attempt("original", modes.original):
        for mode in options.modes:
            attempt(mode, MODES[mode], expected)
    return outcomes


def record(page, scenario, scale, outcomes):
    """Replaces the scenario's row in the table at the end of `page`."""
    packages = [re.sub(r"==|(?<=.)@|^[^:]+:|:", " ", name).strip() for name in scenario.packages]
    cells = [
        f"[{scenario.name}](../{scenario.source.relative_to(installation.ROOT)})",
        ", ".join(dict.fromkeys([*packages, scenario.runtime()])),
        f"{scale:g}",
        *(outcomes.get(mode, "not run") for mode in ["original", *MODES]),
    ]
    text, _, table = page.read_text().partition(TABLE_HEADER)
    rows = [row for row in table.splitlines(keepends=True) if cells[0] not in row]
    rows.append(f"| {' | '.join(cells)} |\n")
    page.write_text(text + TABLE_HEADER + "".join(sorted(rows)))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add(
        "names", nargs="*", help="scenarios (python/huey) or languages (node); default: all but jvm"
    )
    add("--libraries", type=Path, required=True, help="the folder with the native libraries")
    add("--modes", nargs="*", choices=MODES, default=MODES, help="what to run after the original")
    add("--scale", type=float, default=1, help="multiplies the amount of work; default: 1")
    add("--python", default="3.13", help="the version or path of the scenarios' Python")
    add("--timeout", type=int, default=1800, help="seconds for one run; default: 1800")
    add("--table", type=Path, help="the page in docs/ in which to record the outcomes")
    options = parser.parse_args()

    scenarios = installation.scenarios() + jvm.scenarios()
    selected = []
    for name in options.names or ["python", "node"]:
        found = [s for s in scenarios if name in (s.name, s.source.parent.name)]
        selected += found or parser.error(f"there is no scenario {name}")

    # Unwinding kills the processes of the current run.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    failed = []
    for scenario in selected:
        try:
            scenario.install(options)
        except subprocess.CalledProcessError:
            failed.append(f"{scenario.name} (installation)")
            continue
        outcomes = test(scenario, options)
        if options.table:
            record(options.table, scenario, options.scale, outcomes)
        if set(outcomes.values()) != {"passed"}:
            failed.append(scenario.name)
    if failed:
        sys.exit(f"FAILED: {', '.join(failed)}")


if __name__ == "__main__":
    main()
