#!/usr/bin/env bash
# Makes QuorumliteFFIFFI.xcframework, with which the package works on iOS, the iOS simulator and macOS:
# the static library for each, with the C header. Then Package.swift takes it instead of
# the artifact bundle. Needs macOS with Xcode, and Rust; adds the targets to Rust by itself. A release takes it
# through `make packages MOBILE=...`.
#
# NOT RUN ON LINUX, where there is no xcodebuild: nor by the tests of this repository.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cd "$here/../.."
target=${CARGO_TARGET_DIR:-$PWD/target}
# Named as its module and its target in Package.swift are.
framework=$here/QuorumliteFFIFFI.xcframework

# The command line tools alone have a program of that name too, which only fails.
xcodebuild -version >/dev/null 2>&1 || {
    echo "xcodebuild does not work: an XCFramework can only be made on macOS with Xcode" >&2
    exit 1
}

triples=(
    aarch64-apple-ios                            # devices
    aarch64-apple-ios-sim x86_64-apple-ios       # the simulator, on either kind of Mac
    aarch64-apple-darwin x86_64-apple-darwin     # macOS
)
rustup target add aarch64-apple-darwin x86_64-apple-darwin
rustup component add rust-src
built() {
    case $1 in
        *-darwin) echo "$target/$1/release/libquorumlite_uniffi.a" ;;
        *) echo "$target/packaging/mobile/$1/mobile/libquorumlite_uniffi.a" ;;
    esac
}
for triple in "${triples[@]}"; do
    case $triple in
        *-darwin)
            # The version is that in Package.swift.
            MACOSX_DEPLOYMENT_TARGET=10.15 \
                cargo rustc --locked --release -p quorumlite-uniffi --lib --crate-type staticlib --target "$triple"
            ;;
        *) env -u MACOSX_DEPLOYMENT_TARGET python3 tools/packaging/mobile_toolchain.py "$triple" ;;
    esac
done

# The Swift and the header, which are the same for all.
"$here/generate.sh" "$here/Generated" \
    aarch64-apple-darwin "$(built aarch64-apple-darwin)" x86_64-apple-darwin "$(built x86_64-apple-darwin)"

made=$(mktemp -d)
trap 'rm -rf "$made"' EXIT

library() { echo "$made/$1/libquorumlite_uniffi.a"; }
for triple in "${triples[@]}"; do
    mkdir "$made/$triple"
    "$here/rename-sqlite.sh" "$(built "$triple")" "$(library "$triple")"
done

# One library for each platform: those of its two machines put into one file.
mkdir -p "$made/simulator" "$made/macos" "$made/headers"
lipo -create "$(library aarch64-apple-ios-sim)" "$(library x86_64-apple-ios)" \
    -output "$made/simulator/libquorumlite_uniffi.a"
lipo -create "$(library aarch64-apple-darwin)" "$(library x86_64-apple-darwin)" \
    -output "$made/macos/libquorumlite_uniffi.a"
# In a folder: Xcode copies the headers of all XCFrameworks to one place, where two module maps would collide.
cp -R "$here/Generated/QuorumliteFFIFFI.artifactbundle/include" "$made/headers/QuorumliteFFIFFI"

rm -rf "$framework"
xcodebuild -create-xcframework \
    -library "$(library aarch64-apple-ios)" -headers "$made/headers" \
    -library "$made/simulator/libquorumlite_uniffi.a" -headers "$made/headers" \
    -library "$made/macos/libquorumlite_uniffi.a" -headers "$made/headers" \
    -output "$framework"
echo "made $framework"
echo "Where the package was used without it: swift package purge-cache, or Reset Package Caches in Xcode."
