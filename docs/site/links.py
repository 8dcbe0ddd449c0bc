"""Checks references to files and headings (`make lint`). Web addresses are not fetched.

It covers the links in all Markdown files, mentions of a page in source code, and the navigation.
"""

import functools
import re
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path
from urllib.parse import unquote

ROOT = Path(__file__).resolve().parents[2]
NAVIGATION = "docs/SUMMARY.md"
# Exists only in the built site, where build.py checks the links to it.
API = "docs/api"

CODE_BLOCK = r"^[ >]*(?P<fence>```+)(?s:.*?)^[ >]*(?P=fence)"
CODE_SPAN = r"(?P<ticks>`+)(?:.|\n(?!\n))+?(?P=ticks)"
# Code matches too, without a target, so that nothing inside it counts as a link.
LINK = re.compile(
    rf"{CODE_BLOCK}|{CODE_SPAN}"
    r"|(?:\]\(|^\[[^^\]][^\]\n]*\]: +)(?![a-z]+:)(?P<target>[^\s)]+)",
    re.M,
)
MENTION = re.compile(r"\bdocs/[\w/-]+\.md(#[\w-]+)?")


def source_files(root):
    """The files that .gitignore allows. An empty repository makes this work without a clone."""
    with tempfile.TemporaryDirectory() as empty:
        git = ["git", f"--git-dir={empty}", "--work-tree=."]
        subprocess.run([*git, "init", "--quiet"], cwd=root, check=True)
        names = subprocess.check_output([*git, "ls-files", "-zo", "--exclude-standard"], cwd=root)
    return [path for name in names.decode().split("\0") if (path := root / name).is_file()]


@functools.cache
def anchors(page):
    """The anchors that GitHub and mdBook give to a page."""
    text = re.sub(CODE_BLOCK, "", page.read_text("utf-8"), flags=re.M)
    found, seen = set(re.findall(r'<a (?:id|name)="(.+?)"', text)), Counter()
    for heading in re.findall(r"^#+ +(.+)", text, re.M):
        name = re.sub(r"\]\(.*?\)|[^\w -]", "", heading.strip()).lower().replace(" ", "-")
        found.add(f"{name}-{seen[name]}" if seen[name] else name)
        seen[name] += 1
    return found


def resolve(page, target):
    """The path and the anchor that a link in `page` points to."""
    name, _, anchor = unquote(target).partition("#")
    return (page.parent / name).resolve() if name else page, anchor


def references(root, file):
    """Yields the match, the path and the anchor of each reference in a file."""
    text = file.read_text("utf-8", "replace")
    if file.suffix == ".md":
        for match in LINK.finditer(text):
            if match["target"]:
                yield match, *resolve(file, match["target"])
    elif ".md" in text:
        for match in MENTION.finditer(text):
            yield match, *resolve(root / "README.md", match[0])


def pages(root):
    """The pages that the navigation lists."""
    return {path for _, path, _ in references(root, root / NAVIGATION)}


def problems(root):
    listed = pages(root) | {root / NAVIGATION}
    for file in source_files(root):
        name = file.relative_to(root)
        if name.parts[0] == "docs" and file.suffix == ".md" and file not in listed:
            yield f"{name}: add this page to {NAVIGATION}"
        for match, path, anchor in references(root, file):
            line = match.string.count("\n", 0, match.start()) + 1
            if not path.exists() and not path.is_relative_to(root / API):
                yield f"{name}:{line}: {path.name} does not exist"
            elif anchor and path.suffix == ".md" and anchor not in anchors(path):
                yield f"{name}:{line}: {path.name} has no heading #{anchor}"


if __name__ == "__main__":
    sys.exit("\n".join(problems(ROOT)) or None)
