#!/usr/bin/env bash
# Builds projects that have our crate beside other users of libsqlite3-sys, as a user would: without our
# lock file, and without libclang. Usage: other-crates.sh TARGET_DIR
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
export CARGO_TARGET_DIR=$1
work=$(mktemp -d) && trap 'rm -rf "$work"' EXIT && cd "$work"

example=$root/examples/rust/orms
rm -f "$example/Cargo.lock"
cargo run --quiet --manifest-path "$example/Cargo.toml" | diff - <(printf '1 sqlx\n2 SeaORM\n3 Diesel\n4 rusqlite\n')

# check COMMAND DEPENDENCY...: the project has its lock file before it adds our crate.
check() {
    local command=$1 && shift
    cd "$(mktemp -d -p "$work")"
    cargo init --quiet --vcs none --name app
    [ $# = 0 ] || cargo add --quiet "$@"
    cargo generate-lockfile --quiet
    cargo add --quiet --path "$root/core"
    if cargo tree --quiet | grep -q bindgen; then echo "$*: needs libclang" && exit 1; fi
    cargo $command --quiet >/dev/null
    echo "ok: ${*:-alone}, with $(cargo tree --quiet --invert libsqlite3-sys --depth 0)"
}

check check
for version in 0.38 0.39 0.40 0.41 0.42 0.43 0.44; do check check "rusqlite@$version"; done
check tree sqlx --features postgres
check tree sqlx@=0.9.0 --features sqlite
check tree sea-orm --features sqlx-postgres
check tree diesel --features sqlite
