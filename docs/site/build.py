"""Builds the documentation site with mdBook (`make docs`): build.py TARGET_FOLDER.

The pages link to files all over the repository, so the site keeps the repository's layout and
includes a copy of each linked file.
"""

import html
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import links
from links import API, NAVIGATION, ROOT


class Sources:
    """The folder that mdBook reads."""

    def __init__(self, folder):
        self.folder = folder
        self.pages = links.pages(ROOT)
        self.files = links.source_files(ROOT)

    def write(self, name, content):
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_bytes(content)
        return name

    def add_page(self, page, name):
        def rewrite(match):
            if not match["target"]:
                return match[0]
            path, anchor = links.resolve(page, match["target"])
            target = os.path.relpath(self.add_linked(path), name.parent)
            return match[0].replace(match["target"], f"{target}#{anchor}".rstrip("#"))

        self.write(name, links.LINK.sub(rewrite, page.read_text("utf-8")).encode())

    def add_linked(self, path):
        """Adds what a link points to, in a form that a browser displays, and returns its name."""
        name = path.relative_to(ROOT)
        if path in self.pages:
            return name
        if path == ROOT / NAVIGATION:
            return Path("toc.html")
        if name.is_relative_to(API):
            if not (self.folder / name).exists():
                print(f"WARNING: {name} was not generated, so the links to it are broken")
            return name
        if path.suffix in (".png", ".svg"):
            return self.write(name, path.read_bytes())
        if path.is_file():
            body = html.escape(path.read_text("utf-8", "replace"))
        else:
            body = "\n".join(
                f'<a href="{self.address(file, name.parent)}">{file.relative_to(path)}</a>'
                for file in self.files
                if file.is_relative_to(path)
            )
        listing = f'<!doctype html><meta charset="utf-8"><title>{name}</title><pre>{body}</pre>'
        # mdBook rewrites every link that contains ".md".
        return self.write(name.with_name(f"{name.name.replace('.', '-')}.html"), listing.encode())

    def address(self, file, start):
        return os.path.relpath(self.add_linked(file), start).replace(".md", ".html")


def build(target, book):
    if (target / "api").exists():
        shutil.copytree(target / "api", book / "src" / API)
    sources = Sources(book / "src")
    for page in sources.pages:
        sources.add_page(page, page.relative_to(ROOT))
    sources.add_page(ROOT / NAVIGATION, Path("SUMMARY.md"))
    for name in ("book.toml", "site.css"):
        shutil.copy(Path(__file__).with_name(name), book)
    subprocess.run(["mdbook-mermaid", "install", book], check=True, capture_output=True)
    # The installed script looks for theme buttons that mdBook 0.5 has renamed.
    (book / "mermaid-init.js").write_text('mermaid.initialize({ theme: "neutral" });')
    subprocess.run(["mdbook", "build", book, "--dest-dir", target / "site"], check=True)
    start = target / "site/index.html"
    start.write_text('<!doctype html><meta http-equiv="refresh" content="0; docs/index.html">')
    print(f"Open {start.as_uri()}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        build(Path(sys.argv[1]).resolve(), Path(temporary))
