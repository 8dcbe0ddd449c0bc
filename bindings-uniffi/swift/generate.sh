#!/usr/bin/env bash
# Fills the folder Generated/ of a package from static libraries that are built already.
#
#   generate.sh GENERATED TRIPLE LIBRARY [TRIPLE LIBRARY]...
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
out=$1
shift
made=$(mktemp -d)
trap 'rm -rf "$made"' EXIT

# Replaced only where it differs, so that Swift builds nothing again without need.
put() {
    mkdir -p "$(dirname "$2")"
    cmp -s "$1" "$2" || cp "$1" "$2"
}

# All are of the same sources, which the generated code checks when it first calls one.
"$here/../bindgen/generate.sh" "$2" swift "$made"
sums=
while [ $# -gt 0 ]; do
    put "$2" "$out/lib/$1/libquorumlite_uniffi.a"
    sums+=$(cksum <"$2" | cut -d ' ' -f 1)
    shift 2
done

# Swift does not see that a library has changed: it links again where an object has.
printf '\n/// The checksum of the native library.\npublic let quorumliteLibraryChecksum = "%s"\n' \
    "$sums" >>"$made/QuorumliteFFI.swift"

put "$made/QuorumliteFFI.swift" "$out/QuorumliteFFI/QuorumliteFFI.swift"
put "$made/QuorumliteFFIFFI.h" "$out/QuorumliteFFIFFI/QuorumliteFFIFFI.h"
put "$made/QuorumliteFFIFFI.modulemap" "$out/QuorumliteFFIFFI/module.modulemap"
