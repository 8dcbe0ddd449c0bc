#!/bin/sh
# Runs a program for Windows under wine, with a drive of its own in the target folder. Needs mingw-w64 and wine.
#   wine.sh PROGRAM [ARGUMENTS]
set -eu
export WINEPREFIX="${CARGO_TARGET_DIR:-$(cd "$(dirname "$0")/../.." && pwd)/target}/wine" WINEDEBUG=-all

mkdir -p "$WINEPREFIX"
[ -d "$WINEPREFIX/drive_c" ] || wine wineboot --init
# Rust's standard library takes its randomness from a library that wine 8 does not have.
random=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
[ -e "$random" ] || x86_64-w64-mingw32-gcc -shared -o "$random" -x c - <<'END'
#include <windows.h>
#include <ntsecapi.h>
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE bytes, SIZE_T length) { return RtlGenRandom(bytes, length); }
END
exec wine "$@"
