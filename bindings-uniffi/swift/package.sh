#!/usr/bin/env bash
# Makes what is released, from libraries that are built already: OUT/quorumlite-swift-VERSION.tar.gz, a package
# that builds without Rust. Needs GNU tar, and no Swift.
#
#   package.sh NATIVE OUT
#
# NATIVE has THIRD-PARTY-LICENSES, and for each target of Rust a folder of that name. Those of Linux with glibc must have
# libquorumlite_uniffi.a; those of macOS are taken if they have it, and so is NATIVE/QuorumliteFFIFFI.xcframework.
#
#   SOURCE_DATE_EPOCH   the time of all files in it; by default that of the last commit
#   BINDGEN             see ../bindgen/generate.sh
set -euo pipefail
[ $# = 2 ] || { echo "usage: $0 NATIVE OUT" >&2; exit 2; }
export LC_ALL=C
shopt -s nullglob
native=$1 out=$2
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$here/../..
epoch=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct)}
version=$(sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")

libraries=()
for folder in "$native"/*-unknown-linux-gnu "$native"/*-apple-darwin; do
    library=$folder/libquorumlite_uniffi.a
    if [ -f "$library" ]; then
        libraries+=("${folder##*/}" "$library")
    elif [[ $folder == *-linux-gnu ]]; then
        echo "$library is missing: Swift links the static library" >&2
        exit 1
    fi
done
[ ${#libraries[@]} -gt 0 ] || { echo "$native has no static library for Linux with glibc, or for macOS" >&2; exit 1; }

made=$(mktemp -d)
trap 'rm -rf "$made"' EXIT
package=$made/quorumlite-swift
"$here/generate.sh" "$package/Generated" "${libraries[@]}"
cp -R "$here/Sources" "$root"/LICENSE-* "$native/THIRD-PARTY-LICENSES" "$package"
cp "$root/docs/tutorials/getting-started-swift.md" "$package/README.md"
# The tests need the repository.
sed '/Tests begin/,/Tests end/d' "$here/Package.swift" >"$package/Package.swift"
if [ -d "$native/QuorumliteFFIFFI.xcframework" ]; then cp -R "$native/QuorumliteFFIFFI.xcframework" "$package"; fi

mkdir -p "$out"
tar -C "$made" --format=gnu --sort=name --mtime="@$epoch" --owner=0 --group=0 --numeric-owner \
    --mode=u=rwX,go=rX -cf - quorumlite-swift | gzip -n >"$made/archive"
mv "$made/archive" "$out/quorumlite-swift-$version.tar.gz"
