#!/usr/bin/env python3
"""The macOS linker: wraps Rust's lld to accept C compiler driver arguments.

zig's linker would export every symbol, and so keep every one.
"""

import os
import sys
from pathlib import Path

import toolchain

# Its pipes do not reach this far.
os.environ.pop("CARGO_MAKEFLAGS", None)
[lld] = toolchain.sysroot().glob("lib/rustlib/*/bin/rust-lld")
args = []
for arg in sys.argv[1:]:
    if arg.startswith("@") and Path(arg[1:]).is_file():
        words = Path(arg[1:]).read_text().splitlines()
    else:
        words = [arg]
    for word in words:
        args += word.split(",")[1:] if word.split(",")[0] == "-Wl" else [word]
# All three are parts of libSystem, or nothing is taken from them.
args = [arg for arg in args if arg not in ("-lc", "-lm", "-liconv")]
os.execv(lld, [lld, *([] if args[0] == "-flavor" else ["-flavor", "darwin"]), *args])
