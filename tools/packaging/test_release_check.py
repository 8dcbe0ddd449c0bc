"""The check of a release, on a copy of the files that it reads."""

import shutil

import build
import project
import pytest
import release_check
from project import ROOT
from targets import TARGETS


@pytest.fixture
def root(tmp_path):
    read = [path for path, _, _ in release_check.mentions(ROOT)]
    for path in [*read, ROOT / "CHANGELOG.md"]:
        copy = tmp_path / path.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, copy)
    return tmp_path


def test_this_commit_is_consistent():
    assert release_check.inconsistencies(ROOT) == []


@pytest.mark.parametrize("version", ["98.7.6", "98.7.6-rc.1"])
def test_a_new_version_is_copied_to_every_file(root, version):
    old, manifest = project.version(root), root / "Cargo.toml"
    manifest.write_text(
        manifest.read_text().replace(f'\nversion = "{old}', f'\nversion = "{version}')
    )
    named = {problem.split()[0] for problem in release_check.inconsistencies(root)}
    assert {
        "Cargo.lock",
        "bindings-node/package.json",
        "docs/tutorials/getting-started-rust.md",
    } < named

    release_check.write(root)
    [problem] = release_check.inconsistencies(root)
    assert problem.startswith("CHANGELOG.md")
    for page in root.glob("docs/tutorials/getting-started-*.md"):
        assert old not in page.read_text()


def test_a_release_has_a_date_and_the_files_that_were_built(root):
    version, dist = project.version(root), root / "dist"
    (root / "CHANGELOG.md").write_text(f"## {version} (2030-01-31)\n\nNew.\n\n## 0.0.1 (x)\nOld.\n")
    assert release_check.notes(root) == f"# Quorumlite {version} (2030-01-31)\n\nNew.\n\n"
    (dist / "npm").mkdir(parents=True)
    (dist / "RELEASE-NOTES.md").write_text(release_check.notes(root))
    files = [dist / f"npm/quorumlite-{target.npm}-{version}.tgz" for target in TARGETS.values()]
    for path in [*files, dist / "npm/quorumlite-0.0.1.tgz"]:
        path.write_text("built")
    build.write_checksums(dist)
    assert release_check.unfinished(root, dist) == [
        "npm/quorumlite-0.0.1.tgz is of another version: make packages"
    ]

    files[0].write_text("changed")
    files[1].unlink()
    (root / "CHANGELOG.md").write_text(f"## {version} (unreleased)\n\nNew.\n")
    problems = "\n".join(release_check.unfinished(root, dist))
    for expected in [files[0].name, files[1].name, "nothing was built", "the date", "has changed"]:
        assert expected in problems
