#!/usr/bin/env bash
# Makes Generated/: the native library for this machine, its C header, and the Swift that UniFFI
# generates from it. Run it once, and again after an update; needs Rust and a C compiler.
#
#   build.sh [options for cargo, such as --locked]
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cd "$here/../.."
target=${CARGO_TARGET_DIR:-$PWD/target}

cargo build "$@" --release -p quorumlite-uniffi

library=$target/release/libquorumlite_uniffi.a
"$here/generate.sh" "$here/Generated" "$(rustc -vV | sed -n 's/^host: //p')" "$library"
