#!/usr/bin/env bash
# Copies a static library of ours, with other names for all that is SQLite's. With its own names it would take the
# place of the application's SQLite (the system's, GRDB's), or collide with one that is compiled in.
#
#   rename-sqlite.sh LIBRARY COPY
set -euo pipefail
names=$(mktemp)
trap 'rm -f "$names"' EXIT

# Rust's objcopy knows all formats, and comes without an nm. It passes over words that are no symbols.
# Apple's symbols begin with an underscore.
LC_ALL=C grep -aoE 'sqlite3[a-z]*_[A-Za-z0-9_]+' "$1" | LC_ALL=C sort -u |
    awk '{ print $0, "quorumlite_" $0; print "_" $0, "_quorumlite_" $0 }' >"$names"
objcopy=$(rustc --print target-libdir)/../bin/rust-objcopy
[ -x "$objcopy" ] || objcopy=$(command -v llvm-objcopy || echo objcopy)
llvm=$(rustc --print sysroot)/lib
LD_LIBRARY_PATH=$llvm DYLD_FALLBACK_LIBRARY_PATH=$llvm "$objcopy" --redefine-syms="$names" "$1" "$2"
