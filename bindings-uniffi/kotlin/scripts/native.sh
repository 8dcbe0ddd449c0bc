#!/bin/sh
# Builds the native library and generates the Kotlin half of it; called by Maven.
#   native.sh PROFILE OUT
# OUT/kotlin/ gets the sources, OUT/resources/ the library. The profile `prebuilt` uses the output of `make rust-build`,
# and `prebuilt-release` that of `make bench-libraries`.
set -eu
profile=$1
out=$2
cd "$(dirname "$0")/../../.."

command -v cargo >/dev/null || {
    echo "cargo was not found: install Rust (https://rustup.rs) and a C compiler" >&2
    exit 1
}

triple=$(rustc -vV | sed -n 's/^host: //p')

case $triple in *-musl)
    # For musl, Rust makes no shared library otherwise.
    export RUSTFLAGS="${RUSTFLAGS-} -C target-feature=-crt-static"
esac

case $profile in
    release) cargo build --locked --quiet --release --package quorumlite-uniffi --lib; built=release ;;
    debug) cargo build --locked --quiet --package quorumlite-uniffi --lib; built=debug ;;
    prebuilt) built=debug ;;
    prebuilt-release) built=release ;;
    *) echo "the profile is release, debug, prebuilt or prebuilt-release, not $profile" >&2; exit 1 ;;
esac
target=$(cargo metadata --locked --quiet --no-deps --format-version 1 |
    sed 's/.*"target_directory":"\([^"]*\)".*/\1/')
[ "$profile" != prebuilt ] || export BINDGEN="$target/debug/uniffi-bindgen"

library=$(sh bindings-uniffi/kotlin/scripts/place.sh "$triple" "$target/$built" "$out/resources")
rm -rf "$out/kotlin"
sh bindings-uniffi/bindgen/generate.sh "$library" kotlin "$out/kotlin"
