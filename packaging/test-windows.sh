#!/bin/sh
# Builds the core's tests for x86_64-pc-windows-gnu, and runs them under wine. Needs mingw-w64 and wine.
#
#   RUST_SRC=.../library packaging/test-windows.sh [what `cargo test` takes, such as: --test sql]
#
# RUST_SRC holds the sources of the standard library, in the version of rustc: it is built too, so the toolchain needs
# no target for Windows.
set -eu
library=$(cd "${RUST_SRC:?name the folder library of the sources of Rust}" && pwd)
cd "$(dirname "$0")/.."
target=x86_64-pc-windows-gnu
made=$PWD/target/windows
mkdir -p "$made"

export RUSTC_BOOTSTRAP=1 __CARGO_TESTS_ONLY_SRC_ROOT="$library"
export CARGO_PROFILE_DEV_DEBUG=0
export CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER=wine
export WINEPREFIX="$made/wine" WINEDEBUG=-all

# The standard library takes its randomness from a library that wine 8 does not have.
[ -d "$WINEPREFIX" ] || wine wineboot --init
random=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
[ -e "$random" ] || x86_64-w64-mingw32-gcc -shared -o "$random" -x c - <<'END'
#include <windows.h>
#include <ntsecapi.h>
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE bytes, SIZE_T length) { return RtlGenRandom(bytes, length); }
END

[ $# -gt 0 ] || set -- --lib --test sql --test cluster --test storage
exec cargo test --locked --no-fail-fast -Zbuild-std=std,panic_unwind --target $target -p quorumlite "$@"
