#!/usr/bin/env bash
# Follows docs/tutorials/getting-started-swift.md word for word, in a project outside of the repository; and has a
# process end without shutdown.
#
#   fresh.sh SCRATCH [TARBALL]
#
# SCRATCH is a folder that keeps what was built. With a TARBALL, which package.sh has made, that is the package;
# otherwise this folder is, as the page says for one from source.
set -euo pipefail
shopt -s extglob
scratch=$1
package=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
guide=$package/../../docs/tutorials/getting-started-swift.md
. "$package/../guide.sh"
only_marks unpack manifest node cluster fragment untested

project=$(mktemp -d)
trap 'rm -rf "$project"' EXIT
mkdir -p "$scratch" "$project/app/Sources/app"
scratch=$(cd "$scratch" && pwd)
export QUORUMLITE_SWIFT_BIND=$scratch${QUORUMLITE_SWIFT_BIND:+:$QUORUMLITE_SWIFT_BIND}
if [ $# -gt 1 ]; then
    cp "$2" "$project"
    (cd "$project" && blocks unpack | sh -e)
    blocks manifest >"$project/app/Package.swift"
else
    blocks manifest | sed "s|\.\./quorumlite-swift|$package|" >"$project/app/Package.swift"
fi
cd "$project/app"

run() { "$package/toolchain.sh" run "$@"; }
build() { run swift build --scratch-path "$scratch"; }
app=$scratch/debug/app

echo "== the node in ten lines"
blocks node >Sources/app/main.swift
build
prints "1 ann" -- run "$app"
prints "2 ann" -- run "$app"

echo "== the cluster in twenty"
blocks cluster >Sources/app/main.swift
build
# All within one `run`, through which no signal would reach a node; line by line, as to a terminal.
run sh -ec 'guide=$1; . "$2"; cluster stdbuf -oL "$3"' sh "$guide" "$package/../guide.sh" "$app"

echo "== the fragments, in a process that ends without shutdown"
{
    cat <<'SWIFT'
import Foundation
import Quorumlite

// As if the application had an SQLite of its own: the node must neither collide with it nor call it.
@_cdecl("sqlite3_open_v2") public func anotherSQLite() -> Int32 { fatalError("not the node's") }

let node = try await Quorumlite.open(Config(directory: "data/n1"))
SWIFT
    blocks fragment
    echo 'print(left)'
    # These are compiled, but not run. The example of LiveQuery needs SwiftUI.
    api_examples 'func example%d(node: Node) async throws {' "$package"/Sources/Quorumlite/!(LiveQuery).swift
} >Sources/app/main.swift
build
prints "3 1 false" {1..3}" ann" "3 people" "insert tea" SQLITE_CONSTRAINT_PRIMARYKEY 70 -- run "$app"
prints "4 1 false" {1..4}" ann" "4 people" "insert tea" SQLITE_CONSTRAINT_PRIMARYKEY 40 -- run "$app"

# Which SwiftPM refuses to a package that gives the linker a flag.
if [ $# -gt 1 ] && run swiftc --version 2>&1 | grep -qE 'Swift version (6\.([2-9]|[1-9][0-9])|[7-9]|[1-9][0-9])'; then
    echo "== as a dependency by version"
    (
        cd ../quorumlite-swift
        git init --quiet && git add --all
        git -c user.name=test -c user.email=test@example.org commit --quiet --message=release
        git tag 1.0.0
    )
    blocks manifest |
        sed "s|name: \"Quorumlite\", path: \"[^\"]*\"|url: \"file://$project/quorumlite-swift\", from: \"1.0.0\"|
             s|package: \"Quorumlite\"|package: \"quorumlite-swift\"|" >Package.swift
    blocks node >Sources/app/main.swift
    rm -r data
    # Neither the repository nor its commit is that of the last run.
    run swift build --scratch-path "$project/built" --disable-dependency-cache --security-path "$project/seen"
    grep -q '"version" : "1.0.0"' Package.resolved || fail "the package was not taken by its version"
    prints "1 ann" -- run "$project/built/debug/app"
fi
