"""Times each feature through each interface, beside plain SQLite (`make bench`, Unix).

It prints the worst ratios first. A worker that fails, or whose two sides get different results,
fails the run. A missed target is only reported. docs/reference/performance.md has the method.
"""

import argparse
import shlex
import sys
import tempfile
import time
from dataclasses import replace
from pathlib import Path

import results
from dataset import SIZES, Dataset
from interfaces import ROOT, Interface, all_interfaces
from plan import FULL, Plan
from results import Result
from worker import WorkerError


def absolute(path: str) -> Path:
    """Links stay, because a virtual environment's Python is one."""
    return Path(path).absolute()


def parse_options() -> tuple[argparse.Namespace, dict[str, Interface]]:
    names = list(all_interfaces(Path(), Path(), Path()))
    parser = argparse.ArgumentParser(prog="tests/benchmarks/features", description=__doc__)
    add = parser.add_argument
    add("--interfaces", nargs="+", choices=names, default=names)
    add("--without", nargs="*", choices=names, default=[], metavar="INTERFACE")
    add("--features", nargs="+", help="such as point_read (all)")
    add("--sizes", nargs="+", choices=SIZES, default=list(SIZES))
    add("--short", action="store_true", help="fewer rounds and colder caches, for a first look")
    add("--rounds", type=int, help=f"exactly this many ({FULL.rounds}, or fewer if slow)")
    add("--json", type=Path, metavar="FILE", help="also write the results there")
    add("--compact", action="store_true", help="print the manual's table instead")
    add("--show", type=Path, metavar="FILE", help="print the results of an earlier --json")
    add("--python", type=absolute, default=sys.executable, help="one with the package (this one)")
    add("--tool", type=absolute, help="the quorumlite program (the one beside that Python)")
    add("--target", type=absolute, default=ROOT / "target", help="Cargo's directory")
    add("--dir", type=absolute, help="on the disk to measure; keeps the data (TARGET/features)")
    add(
        "--worker",
        nargs=2,
        action="append",
        default=[],
        metavar=("INTERFACE", "COMMAND"),
        help="start that worker with another command, whose paths are absolute",
    )
    options = parser.parse_args()
    if options.rounds is not None and options.rounds < 1:
        parser.error("--rounds must be at least 1")
    options.tool = options.tool or options.python.with_name("quorumlite")
    options.dir = options.dir or options.target / "features"
    interfaces = all_interfaces(options.python, options.tool, options.target)
    for name, command in options.worker:
        if name not in interfaces:
            parser.error(f"--worker: there is no interface {name}")
        interfaces[name] = replace(interfaces[name], command=shlex.split(command))
    chosen = [name for name in options.interfaces if name not in options.without]
    return options, {name: interfaces[name] for name in chosen}


def measure_all(
    options: argparse.Namespace, interfaces: dict[str, Interface]
) -> tuple[list[Result], list[str]]:
    """Return the results, and a line for each failure."""
    measured, failures = [], []
    options.dir.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=options.dir) as scratch:
        for size in options.sizes:
            dataset = Dataset(options.dir, Path(scratch), SIZES[size], options.tool)
            for name, interface in interfaces.items():
                began = time.monotonic()
                plan = Plan(name, size, options.features, options.short, options.rounds)
                for feature, it in interface.measure(dataset, plan):
                    if isinstance(it, WorkerError):
                        failures.append(f"FAILED: {name}, {feature}, {size}: {it}")
                    else:
                        measured.append(Result(name, feature, size, it))
                print(f"{name}, {size}: {time.monotonic() - began:.0f} s", file=sys.stderr)
    missing = set(options.features or ()) - {result.feature for result in measured}
    return measured, failures + [f"FAILED: {name} was not measured" for name in sorted(missing)]


def main() -> int:
    options, interfaces = parse_options()
    if options.show:
        measured, failures = results.load(options.show), list[str]()
    else:
        measured, failures = measure_all(options, interfaces)
    if options.json:
        results.save(measured, options.json)
    if measured:
        print(results.by_interface(measured) if options.compact else results.worst_first(measured))
    for failure in failures:
        print(failure, file=sys.stderr)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
