#!/bin/sh
# `zig cc` 0.17.1 accepts the linker option --sort-section=name for a Linux library, prints no
# warning, and does not sort. SORT_BY_NAME in a linker script does sort.
# Output seen for functions defined in the order c, a, b: "option: c a b" and "script: a b c".
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
python3 -m pip install --quiet --no-compile --target . ziglang==0.17.1
export ZIG_GLOBAL_CACHE_DIR="$dir/cache" ZIG_LOCAL_CACHE_DIR="$dir/cache"
echo 'int c(void) { return 3; } int a(void) { return 1; } int b(void) { return 2; }' >three.c
echo 'OVERWRITE_SECTIONS { .text : { *(SORT_BY_NAME(.text.*)) } }' >sorted.ld
check() {
    warnings=$(python3 -m ziglang cc -target x86_64-linux-gnu -shared -nostdlib -O1 \
        -ffunction-sections three.c "$2" -o "$1.so" 2>&1)
    seen=$(nm --numeric-sort "$1.so" | awk '$2 == "T" { print $3 }' | xargs)
    echo "$1: $seen$warnings"
    [ "$seen$warnings" = "$3" ]
}
check option -Wl,--sort-section=name "c a b"
check script -Wl,-T,sorted.ld "a b c"
