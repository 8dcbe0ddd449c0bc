#!/usr/bin/env python3
"""A cargo wrapper that cross-compiles for the given `--target`.

It is a program so that maturin can call it too: all packages of a target are then built with
the same settings.

    tools/packaging/cargo_for_targets.py test --target aarch64-unknown-linux-gnu -p quorumlite
"""

import os
import sys

import project
import toolchain
from targets import OLDEST_GLIBC, TARGETS

# cargo-zigbuild's names of cargo's commands.
BY_ZIG = {"build": "zigbuild", "rustc": "rustc", "test": "test", "check": "check"}


def main():
    os.environ.pop("CARGO", None)
    verb, *args = sys.argv[1:]
    if verb not in BY_ZIG or "--target" not in args:
        os.execvp("cargo", ["cargo", verb, *args])
    place = args.index("--target") + 1
    target = TARGETS[args[place]]
    flags, env = toolchain.settings(target)
    if verb == "rustc":
        # Apply maturin's flags only to its library, so that other crates are unchanged.
        asked = filter(None, os.environ.get("CARGO_ENCODED_RUSTFLAGS", "").split("\x1f"))
        args += [*([] if "--" in args else ["--"]), *asked, *toolchain.linking(target)]
    command = ["cargo", verb] if target.system == "win32" else ["cargo-zigbuild", BY_ZIG[verb]]
    if target.is_glibc:
        args[place] += f".{OLDEST_GLIBC}"
    os.execvpe(command[0], [*command, *flags, *args], os.environ | env)


if __name__ == "__main__":
    project.main(main)
