#!/usr/bin/env bash
# Fills the folder Generated/ of a package from static libraries that are built already.
#
#   generate.sh GENERATED TRIPLE LIBRARY [TRIPLE LIBRARY]...
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
out=$1
shift
bundle=$out/QuorumliteFFIFFI.artifactbundle
version=$(sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' "$here/../../Cargo.toml")
made=$(mktemp -d)
trap 'rm -rf "$made"' EXIT

# Replaced only where it differs, so that Swift builds nothing again without need.
put() {
    mkdir -p "$(dirname "$2")"
    cmp -s "$1" "$2" || cp "$1" "$2"
}

# All are of the same sources, which the generated code checks when it first calls one.
"$here/../bindgen/generate.sh" "$2" swift "$made"
sums= variants=
while [ $# -gt 0 ]; do
    "$here/rename-sqlite.sh" "$2" "$made/library.a"
    put "$made/library.a" "$bundle/$1/libquorumlite_uniffi.a"
    # Debian's Swift has another name for the vendor. Where no variant fits, SwiftPM does not say so.
    triples=$(printf '"%s"\n' "$1" "${1/-unknown-/-pc-}" | uniq | paste -s -d , -)
    variants+="${variants:+,}
        {
          \"path\": \"$1/libquorumlite_uniffi.a\",
          \"supportedTriples\": [$triples],
          \"staticLibraryMetadata\": {\"headerPaths\": [\"include\"], \"moduleMapPath\": \"include/module.modulemap\"}
        }"
    sums+=$(cksum <"$2" | cut -d ' ' -f 1)
    shift 2
done

# Swift does not see that a library has changed: it links again where an object has.
printf '\n/// The checksum of the native library.\npublic let quorumliteLibraryChecksum = "%s"\n' \
    "$sums" >>"$made/QuorumliteFFI.swift"

put "$made/QuorumliteFFI.swift" "$out/QuorumliteFFI/QuorumliteFFI.swift"
put "$made/QuorumliteFFIFFI.h" "$bundle/include/QuorumliteFFIFFI.h"
put "$made/QuorumliteFFIFFI.modulemap" "$bundle/include/module.modulemap"

# The form is that of Swift Evolution's SE-0482.
cat >"$made/info.json" <<END
{
  "schemaVersion": "1.0",
  "artifacts": {
    "QuorumliteFFIFFI": {
      "type": "staticLibrary",
      "version": "$version",
      "variants": [$variants
      ]
    }
  }
}
END
put "$made/info.json" "$bundle/info.json"
