"""The check of a release, on a copy of the files that it reads."""

import re
import shutil

import checksums
import project
import pytest
import release_check
from project import ROOT, PackagingError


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
    for page in [*root.glob("docs/tutorials/*.md"), *root.glob("docs/guides/*.md")]:
        assert not re.search(rf"(?<![\d.]){re.escape(old)}(?!\.?\d)", page.read_text()), page


def test_a_release_has_a_date_and_the_files_that_were_built(root):
    version, dist = project.version(root), root / "dist"
    (root / "CHANGELOG.md").write_text(f"## {version} (2030-01-31)\n\nNew.\n\n## 0.0.1 (x)\nOld.\n")
    assert release_check.notes(root) == f"# Quorumlite {version} (2030-01-31)\n\nNew.\n\n"
    files = [dist / name for name in release_check.required(version)]
    for path in [*files, dist / "npm/quorumlite-0.0.1.tgz"]:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("built")
    (dist / "RELEASE-NOTES.md").write_text(release_check.notes(root))
    checksums.write(dist)
    assert release_check.unfinished_notes(root) == []
    assert release_check.unfinished(root, dist) == [
        "npm/quorumlite-0.0.1.tgz is of another version: make packages"
    ]

    files[0].write_text("changed")
    files[-1].unlink()
    (dist / "added.pom").write_text(f"<url>{project.PLACEHOLDER_URL}</url>")
    (root / "CHANGELOG.md").write_text(f"## Unreleased\n\nNewer.\n\n## {version} (soon)\n\nNew.\n")
    problems = release_check.unfinished(root, dist) + release_check.unfinished_notes(root)
    for expected in [
        f"{files[0].name} is not what",
        f"{files[-1].name} is missing",
        "added.pom is not what",
        "added.pom has a placeholder",
        "the date",
        "has changed",
        "unreleased changes",
    ]:
        assert expected in "\n".join(problems)


def test_another_build_is_refused_although_its_checksums_match(tmp_path):
    (tmp_path / "package").write_text("tested")
    checksums.write(tmp_path)
    digest = checksums.sha256(tmp_path / "SHA256SUMS")
    checksums.verify(tmp_path, digest)

    (tmp_path / "package").write_text("built again")
    with pytest.raises(PackagingError, match="package is not what"):
        checksums.verify(tmp_path, digest)
    checksums.write(tmp_path)
    with pytest.raises(PackagingError, match="another build"):
        checksums.verify(tmp_path, digest)


def test_the_tag_must_name_the_version_and_the_commit(tmp_path, monkeypatch):
    monkeypatch.setenv("GIT_DIR", str(tmp_path))
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@quorumlite.invalid"]

    def commit(message):
        tree = project.run(*git, "write-tree", capture=True).strip()
        made = project.run(*git, "commit-tree", tree, "-m", message, capture=True).strip()
        project.run(*git, "update-ref", "HEAD", made)

    project.run(*git, "init", "--quiet", "--bare")
    commit("released")
    for tag in [project.tag(), "v98.7.6"]:
        project.run(*git, "tag", tag)
    assert release_check.wrong_tag(project.tag()) == []
    assert "calls for" in release_check.wrong_tag("v98.7.6")[0]
    commit("later")
    assert "does not have the tag" in release_check.wrong_tag(project.tag())[0]
