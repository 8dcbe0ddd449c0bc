"""Refuses a release whose documents, packages and versions disagree.

`make package-check-release` runs it.
The version is that of the workspace in Cargo.toml. --write puts it wherever it is repeated.
"""

import argparse
import datetime
import re
from pathlib import Path

import checksums
import project
from project import ROOT, PackagingError, run
from targets import TARGETS

VERSION = r"(\d+\.\d+\.\d+(?:-(?:alpha|beta|rc)\.\d+)?)"
OURS = "quorumlite(?!-benchmarks)[a-z-]*"
IN_MAVEN = rf"<artifactId>{OURS}</artifactId>\s*<version>{VERSION}<"
# The files that repeat the version, and the text around it.
PLACES = {
    "Cargo.toml": rf'path = "core[a-z/]*", version = "={VERSION}"',
    "Cargo.lock": rf'name = "{OURS}"\nversion = "{VERSION}"',
    "tests/benchmarks/Cargo.lock": rf'name = "{OURS}"\nversion = "{VERSION}"',
    "tests/benchmarks/features/jvm/pom.xml": IN_MAVEN,
    "bindings-node/package*.json": rf'"name": "quorumlite",\s*"version": "{VERSION}"',
    "bindings-uniffi/pom.xml": IN_MAVEN,
    "bindings-uniffi/*/pom.xml": IN_MAVEN,
    "examples/kotlin/pom.xml": IN_MAVEN,
    "docs/guides/existing-applications.md": rf"\nversion +{VERSION}, SQLite",
    "examples/android/build.gradle.kts": rf"quorumlite-(?:android|room):{VERSION}",
}
# In any document: the name of a file of a release, or Gradle's or Maven's coordinates.
# The change log is left out, because it also describes earlier versions.
DOCUMENTS = [
    "README.md",
    "docs/**/*.md",
    "*/README.md",
    "bindings-uniffi/*/README.md",
    "core/tool/*/README.md",
    "tests/*/README.md",
]
IN_DOCUMENTS = rf"quorumlite(?:-[a-z][a-z0-9]*)*(?:[-_:]|</artifactId>\s*<version>){VERSION}"


def mentions(root):
    """Each file that repeats the version, with the pattern that finds it there."""
    for files, pattern in PLACES.items():
        yield from ((path, pattern, True) for path in sorted(root.glob(files)))
    for files in DOCUMENTS:
        yield from ((path, IN_DOCUMENTS, False) for path in sorted(root.glob(files)))


def write(root):
    version = project.version(root)
    for path, pattern, _ in mentions(root):
        text = path.read_text()
        path.write_text(re.sub(pattern, lambda found: found[0].replace(found[1], version), text))


def newest_section(root):
    """The version, the date and the text of the first section of the change log."""
    log = (root / "CHANGELOG.md").read_text()
    found = re.search(r"^## (\S+) \((.+)\)\n((?:(?!## ).*\n)*)", log, re.M)
    if not found:
        raise PackagingError("CHANGELOG.md has no section such as `## 1.2.3 (2030-01-31)`")
    return found.groups()


def notes(root):
    version, date, text = newest_section(root)
    return f"# Quorumlite {version} ({date})\n{text}"


def inconsistencies(root):
    """Returns the failures of the checks that apply to every commit."""
    version, problems = project.version(root), []
    for path, pattern, is_needed in mentions(root):
        found = re.findall(pattern, path.read_text())
        name = path.relative_to(root)
        if is_needed and not found:
            problems.append(f"{name} does not say the version where it did: see PLACES")
        for other in sorted(set(found) - {version}):
            problems.append(f"{name} says {other}, Cargo.toml {version}: make release-version")
    if (newest := newest_section(root)[0]) != version:
        problems.append(f"CHANGELOG.md begins with {newest}: write the section of {version}")
    oldest = re.search(r'^rust-version = "(.+)"', (root / "Cargo.toml").read_text(), re.M)[1]
    if (
        f"Rust {oldest} or later"
        not in (root / "docs/tutorials/getting-started-rust.md").read_text()
    ):
        problems.append(
            f"docs/tutorials/getting-started-rust.md does not say `Rust {oldest} or later`"
        )
    platforms = (root / "docs/reference/platforms.md").read_text()
    unlisted = [triple for triple in TARGETS if f"| `{triple}` |" not in platforms]
    return problems + [
        f"docs/reference/platforms.md has no row for {triple}" for triple in unlisted
    ]


def unfinished_notes(root):
    """Returns what the change log lacks for a release."""
    version, problems = project.version(root), []
    _, date, text = newest_section(root)
    try:
        datetime.date.fromisoformat(date)
    except ValueError:
        problems.append(f"CHANGELOG.md says `{date}` of {version}: put the date of the release")
    if not text.strip():
        problems.append(f"CHANGELOG.md says nothing of {version}")
    if re.search(r"^## Unreleased\n+(?!## )\S", (root / "CHANGELOG.md").read_text(), re.M):
        problems.append("CHANGELOG.md has unreleased changes: give them a version and a date")
    return problems


def unfinished(root, dist):
    """Returns the reasons for which the packages in `dist` are not a release."""
    version, problems = project.version(root), []
    if not (dist / "SHA256SUMS").exists():
        return [f"{dist} has no SHA256SUMS: make packages"]
    if (dist / "RELEASE-NOTES.md").read_text() != notes(root):
        problems.append(
            "the packages are a trial, or CHANGELOG.md has changed since: make packages"
        )
    problems += [f"{difference}: make packages" for difference in checksums.differences(dist)]
    there = {path.relative_to(dist).as_posix() for path in dist.rglob("*") if path.is_file()}
    # A wheel says 1.0.0rc1 for 1.0.0-rc.1.
    release = version.split("-")[0]
    for name in sorted(there):
        if (said := re.search(r"\d+\.\d+\.\d+", name)) and said[0] != release:
            problems.append(f"{name} is of another version: make packages")
        if name.endswith(".pom") and project.PLACEHOLDER_URL in (dist / name).read_text():
            problems.append(f"{name} has a placeholder for its URL: set QUORUMLITE_URL")
    for name in sorted(set(required(version)) - there):
        problems.append(f"{name} is missing: make packages, with all targets and MOBILE")
    return problems


def required(version):
    """The files that show that no platform was left out."""
    return [
        *(f"npm/quorumlite-{target.npm}-{version}.tgz" for target in TARGETS.values()),
        f"maven/io/quorumlite/quorumlite-android/{version}/quorumlite-android-{version}.aar",
        "swift/QuorumliteFFIFFI.xcframework.zip",
    ]


def wrong_tag(tag):
    """Returns the reason, if any, for which `tag` cannot release the commit that is checked out."""
    if tag != project.tag():
        return [f"the tag is {tag}, but Cargo.toml calls for {project.tag()}"]
    if tag not in run("git", "tag", "--points-at", "HEAD", capture=True).split():
        return [f"this commit does not have the tag {tag}"]
    return []


def check(tag=None, dist=None):
    problems = inconsistencies(ROOT)
    if tag:
        problems += wrong_tag(tag)
    if tag or dist:
        problems += unfinished_notes(ROOT)
    if dist:
        problems += unfinished(ROOT, dist)
        if run("git", "status", "--porcelain", capture=True):
            problems.append("not everything is committed")
    if problems:
        raise PackagingError("\n  ".join(["not ready for release:", *problems]))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="propagate Cargo.toml's version")
    parser.add_argument("--dist", type=Path, help="check the release in this folder too")
    parser.add_argument("--tag", help="check that this tag can release this commit")
    args = parser.parse_args()
    if args.write:
        write(ROOT)
    check(args.tag, args.dist)


if __name__ == "__main__":
    project.main(main)
