"""Counts the instructions of core/src/tests/instructions.rs with callgrind.

instructions.py check CARGO_FLAGS...   fails where a count has risen too much
instructions.py write CARGO_FLAGS...   keeps the counts in instructions.json

Write them on an idle machine. On a busy one, the group of 64 writes is split into two commits.
"""

import json
import os
import platform
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

BASELINE = Path(__file__).with_name("instructions.json")
TOLERANCE = 0.05
# Noise only increases a count, so a high count is measured again.
TRIES = 3
REWRITE = "make instructions WRITE=1"
CC = os.environ.get("CC", "cc").split()
# With debug assertions openraft checks itself, which would be two thirds of a write. Its smaller
# checks, a seventh of a single write, are counted: a nested toggle would turn counting on again.
NOT_COUNTED = "<openraft::raft_state::RaftState<*> as validit::validate::Validate>::validate"


def output(*command):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def skip(reason):
    """Reports that nothing was compared. In CI that is a failure."""
    line = f"NOT TESTED: instruction counts ({reason})"
    if os.environ.get("CI"):
        sys.exit(line)
    print(line)
    with open(os.environ.get("QUORUMLITE_SKIP_LOG", os.devnull), "a") as log:
        print(line, file=log)


def build(flags):
    """Returns the unit test executable and the external factors that affect its counts."""
    # Not --lib, which would build tests of the bindings' libraries that nobody else needs.
    said = output("cargo", "test", "--no-run", "--message-format=json-render-diagnostics", *flags)
    (made,) = (
        message
        for message in map(json.loads, said.splitlines())
        if message.get("executable")
        and message["target"]["kind"] == ["lib"]
        and Path(message["manifest_path"]).parent == BASELINE.resolve().parents[2] / "core"
    )
    return made["executable"], {
        "rustc": output("rustc", "--version").strip(),
        "cc": output(*CC, "--version").splitlines()[0],
        "libc": " ".join(platform.libc_ver()),
        "machine": platform.machine(),
        "opt_level": made["profile"]["opt_level"],
        "debug_assertions": made["profile"]["debug_assertions"],
        "rustflags": os.environ.get("RUSTFLAGS", ""),
    }


def count(program):
    """Returns samples of instructions per operation for each workload."""
    with tempfile.TemporaryDirectory() as folder:
        clock = f"{folder}/slow_clock.so"
        output(
            *CC, "-O2", "-shared", "-fPIC", "-o", clock, BASELINE.with_name("slow_clock.c"), "-ldl"
        )
        said = output(
            *("env", f"LD_PRELOAD={clock}", "valgrind", "--quiet", "--tool=callgrind"),
            *(f"--toggle-collect={NOT_COUNTED}", "--collect-atstart=yes"),
            *("--dump-before=quorumlite_counted", f"--callgrind-out-file={folder}/out"),
            *(program, "tests::instructions::work", "--exact", "--ignored", "--nocapture"),
        )
        marks = re.findall(r"counted (\d+) (.+)", said)
        if not marks or len(marks) != len(list(Path(folder).glob("out.*"))):
            sys.exit(f"callgrind has not counted each of {len(marks)} samples once:\n{said}")
        samples = {}
        for number, (operations, name) in enumerate(marks, start=1):
            dump = Path(folder, f"out.{number}").read_text(errors="replace")
            total = int(re.search(r"^totals: (\d+)", dump, re.MULTILINE)[1])
            samples.setdefault(name, []).append(total / int(operations))
    del samples["-"]
    return samples


def usual(samples):
    """The lower quartile, since thread scheduling varies."""
    return round(statistics.quantiles(samples, n=4)[0])


def write(program, made_with):
    samples = count(program)
    counts = {name: usual(all_of) for name, all_of in samples.items()}
    for name, all_of in samples.items():
        print(f"{name:42}{counts[name]:>12,}   of {min(all_of):,.0f} to {max(all_of):,.0f}")
    if unsteady := [n for n in counts if statistics.median(samples[n]) > counts[n] * 1.02]:
        sys.exit(f"not written, since these vary too much to be compared: {', '.join(unsteady)}")
    BASELINE.write_text(json.dumps({"made_with": made_with, "counts": counts}, indent=2) + "\n")


def check(program, made_with):
    kept = json.loads(BASELINE.read_text())
    if other := [name for name in made_with if made_with[name] != kept["made_with"].get(name)]:
        for name in other:
            print(f"{name}: {made_with[name]!r} here, {kept['made_with'].get(name)!r} kept")
        skip(f"the baseline is from another toolchain: {REWRITE}")
        return
    kept, least = kept["counts"], {}
    for _ in range(TRIES):
        for name, samples in count(program).items():
            least[name] = min(usual(samples), least.get(name, sys.maxsize))
        if least.keys() != kept.keys():
            sys.exit(f"the workloads differ from {BASELINE.name}: {REWRITE}")
        changes = {name: least[name] / kept[name] - 1 for name in kept}
        if max(changes.values()) <= TOLERANCE:
            break
    for name, change in changes.items():
        print(f"{name:42}{least[name]:>12,} {change:+7.1%}")
    if max(changes.values()) > TOLERANCE:
        sys.exit(f"more than {TOLERANCE:.0%} above {BASELINE.name}; if intended: {REWRITE}")
    if min(changes.values()) < -TOLERANCE:
        print(f"below the baseline; to update it: {REWRITE}")


def main():
    match sys.argv[1:]:
        case ["check", *_] if not shutil.which("valgrind"):
            skip("valgrind is missing")
        case ["check", *flags]:
            check(*build(flags))
        case ["write", *flags]:
            write(*build(flags))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
