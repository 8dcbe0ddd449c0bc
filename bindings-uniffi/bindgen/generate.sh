#!/bin/sh
# Generates the Kotlin or Swift bindings of a built library, static or shared, stripped or not.
#   generate.sh LIBRARY LANGUAGE OUT
# BINDGEN names the generator where it is built already; otherwise cargo builds it.
set -eu
absolute() { case $1 in /*) echo "$1" ;; *) echo "$PWD/$1" ;; esac; }
library=$(absolute "$1")
language=$2
out=$(absolute "$3")
case ${BINDGEN-} in */*) BINDGEN=$(absolute "$BINDGEN") ;; esac

# The unsigned number of $2 bytes at the offset $1 of the library.
number() { od -An -j "$1" -N "$2" -t "u$2" "$library" | tr -d ' \n'; }

# Of an ELF file the generator reads only the symbol table, which stripping removes. All that it looks for
# is exported, and the table of those symbols has the same form: in a copy, that one is given the other's type.
case $library in
*.so)
    copy=$(mktemp -d)
    trap 'rm -rf "$copy"' EXIT
    cp "$library" "$copy"
    library=$copy/${library##*/}
    header=$(number 40 8) left=$(number 60 2) # e_shoff and e_shnum of a 64-bit file
    while [ "$left" -gt 0 ]; do
        if [ "$(number $((header + 4)) 4)" = 11 ]; then # SHT_DYNSYM becomes SHT_SYMTAB
            printf '\002' | dd of="$library" bs=1 seek=$((header + 4)) conv=notrunc 2>/dev/null
        fi
        header=$((header + 64)) left=$((left - 1))
    done
    ;;
esac

# It finds uniffi.toml through the workspace.
cd "$(dirname "$0")/../.."
set -- generate "$library" --language "$language" --no-format --out-dir "$out"
if [ -n "${BINDGEN-}" ]; then
    "$BINDGEN" "$@"
else
    cargo run --locked --quiet --package quorumlite-uniffi-bindgen -- "$@"
fi
