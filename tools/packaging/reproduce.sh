#!/bin/sh
# Builds the packages once more, from a copy of this commit in another folder with nothing built, and compares each
# file with that in DIST. Further arguments are those of build.py.
#   reproduce.sh PYTHON DIST [--targets ...] [--kinds ...]
set -eu
python=$1
dist=$(cd "$2" && pwd)
shift 2
root=$(cd "$(dirname "$0")/../.." && pwd)
other=$(mktemp -d)
trap 'rm -rf "$other"' EXIT

git clone --quiet "$root" "$other/clone"
cd "$other/clone"
(cd bindings-node && npm ci --silent --ignore-scripts)
CARGO_TARGET_DIR=$other/built "$python" tools/packaging/build.py "$@"
if grep -vxFf "$dist/SHA256SUMS" dist/SHA256SUMS; then
    echo "FAILED: these differ from those in $dist, or are not there" >&2
    exit 1
fi
echo "== all $(wc -l <dist/SHA256SUMS) files are equal"
