"""Checks that a folder of packages has exactly the files that its SHA256SUMS lists.

The release workflow passes the digest of SHA256SUMS from the job that builds to the jobs that test
and publish, so that all of them have the same bytes.
"""

import argparse
import hashlib
from pathlib import Path

import project
from project import PackagingError, say

LISTING = "SHA256SUMS"


def sha256(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


def digests(dist):
    """The digest of each file but the listing, by its path in `dist`."""
    files = sorted(path for path in dist.rglob("*") if path.is_file() and path != dist / LISTING)
    return {path.relative_to(dist).as_posix(): sha256(path) for path in files}


def write(dist):
    lines = [f"{digest}  {name}\n" for name, digest in digests(dist).items()]
    (dist / LISTING).write_text("".join(lines))


def differences(dist):
    """Returns a message for each file that was changed, added or removed."""
    listed = dict(line.split("  ")[::-1] for line in (dist / LISTING).read_text().splitlines())
    names = {name for name, _ in listed.items() ^ digests(dist).items()}
    return [f"{name} is not what {LISTING} says" for name in sorted(names)]


def verify(dist, digest):
    if sha256(dist / LISTING) != digest:
        raise PackagingError(f"{dist / LISTING} is from another build")
    if problems := differences(dist):
        raise PackagingError("\n".join(problems))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("dist", type=Path)
    parser.add_argument("digest", help=f"the SHA-256 of {LISTING}")
    args = parser.parse_args()
    verify(args.dist, args.digest)
    say(f"{args.dist} has the files that were built")


if __name__ == "__main__":
    project.main(main)
