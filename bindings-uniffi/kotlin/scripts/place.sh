#!/bin/sh
# Copies the library that was built for a target of Rust to where Library.kt looks for it, and prints that path.
#   place.sh TRIPLE FOLDER RESOURCES
set -eu
triple=$1

unknown() {
    echo "the jar has no place for a library of $triple: add one to $0" >&2
    exit 1
}
case $triple in
    x86_64-*) machine=x86-64 ;;
    aarch64-*) machine=aarch64 ;;
    *) unknown ;;
esac
case $triple in
    *-linux-gnu) platform=linux-$machine name=libquorumlite_uniffi.so ;;
    *-linux-musl) platform=linux-$machine-musl name=libquorumlite_uniffi.so ;;
    *-apple-darwin) platform=darwin-$machine name=libquorumlite_uniffi.dylib ;;
    *-windows-gnu | *-windows-msvc) platform=win32-$machine name=quorumlite_uniffi.dll ;;
    *) unknown ;;
esac

to=$3/io/quorumlite/native/$platform/$name
mkdir -p "${to%/*}"
# Not in place: a process may have the old one loaded.
cp "$2/$name" "$to.partial"
chmod 644 "$to.partial"
mv "$to.partial" "$to"
echo "$to"
