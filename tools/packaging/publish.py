"""Publishes the release in dist/ (make publish; docs/releasing.md).

No registry lets a version be replaced. This therefore skips the files that are already published,
and uploads nothing if one of those differs from the file in dist/.
"""

import argparse
from pathlib import Path

import project
import release_check
from maven_central import MavenCentral
from project import ROOT, PackagingError, say, wait_until
from registries import CratesIo, GitHubRelease, Npm, PyPI, SwiftRepository

# Maven Central is the likeliest to refuse a release. The Swift repository needs the GitHub release.
REGISTRIES = {
    "maven": MavenCentral,
    "crates": CratesIo,
    "pypi": PyPI,
    "npm": Npm,
    "github": GitHubRelease,
    "swift": SwiftRepository,
}


def unpublished(registry, files):
    """Returns those of `files` that the registry lacks. The others must be equal to its copies."""
    digests = {file: registry.published(file) for file in files}
    for file, digest in digests.items():
        if digest and digest != registry.digest(file):
            raise PackagingError(
                f"{file.name} is already published with other content: release a new version"
            )
    return [file for file, digest in digests.items() if not digest]


def plan(registries):
    """Returns the uploads that remain, in order, each as a registry and its files."""
    uploads = []
    for registry in registries:
        name, batches = type(registry).__name__, registry.batches()
        if not all(batches):
            raise PackagingError(f"{registry.dist} lacks files for {name}: make packages")
        missing = [unpublished(registry, batch) for batch in batches]
        say(f"{name}: {sum(map(len, missing))} of {sum(map(len, batches))} left to publish")
        uploads += [(registry, files) for files in missing if files]
    return uploads


def upload(registry, files):
    """Returns once the registry serves the same bytes."""
    registry.upload(files)
    names = ", ".join(file.name for file in files)
    wait_until(lambda: not unpublished(registry, files), f"the registry to serve {names}")
    say(f"published {names}")


def publish(registries):
    for registry, files in plan(registries):
        upload(registry, files)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--registries", nargs="+", choices=REGISTRIES, default=list(REGISTRIES))
    parser.add_argument("--dist", type=Path, default=ROOT / "dist")
    parser.add_argument("--check", action="store_true", help="only compare with the registries")
    args = parser.parse_args()
    dist = args.dist.resolve()
    release_check.check(project.tag(), dist)
    registries = [kind(dist) for name, kind in REGISTRIES.items() if name in args.registries]
    (plan if args.check else publish)(registries)


if __name__ == "__main__":
    project.main(main)
