"""Tests the code blocks of the documentation in page order, each page in an empty directory.

A page's `sh` blocks run in one shell, its `python` blocks in one interpreter that has imported
quorumlite, and its `sql` blocks on the database data/app. Blocks inside an HTML comment run too,
for setup and assertions that readers do not need. A word after the language changes what happens:

    file=PATH    saves the block, relative to the shell's directory
    append=PATH  adds the block to the end of that file
    output       must match what the previous block printed; `…` matches anything
    retry        repeats a shell block until it succeeds, for servers that are still starting
    from=PATH    must be an excerpt of that tested file, apart from indentation
    untested     skips the block

The tutorials also test the installation, so pages.py runs them. install_check.py runs the guides
that install from `../dist`. The variable EXAMPLES names the folder examples/.
"""

import argparse
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
from dataclasses import dataclass
from pathlib import Path

import project
from machine import kill
from project import ROOT, PackagingError

FENCE = re.compile(r"^( *)```(\S*) ?(.*)\n((?:.*\n)*?)\1```$", re.M)
LINUX_ONLY = {"folders"}
EXCLUDED = re.compile(
    r"getting-started-.*|kotlin|node|rust|swift"  # run in the tutorials' projects
    r"|applications"  # compiles a Go program, so `make docs-test-extension` runs it
    r"|performance|platforms|releasing|testing"  # they build this repository
)
# These start web servers or clusters.
SLOW = re.compile(r"backups|frameworks|nextjs|spring")
BLOCK_SECONDS = 180

# Each interpreter reads a path, runs that file with its output in PATH.out and PATH.err, and prints
# its working directory. A failure ends it.
BASH = """
set -eo pipefail
while read -r snippet; do
    . "$snippet" </dev/null >"$snippet.out" 2>"$snippet.err"
    pwd
done
"""
PYTHON = """
import os, sys, quorumlite
names = {"__name__": "__main__", "quorumlite": quorumlite}
for path in map(str.strip, sys.stdin):
    sys.stdout, sys.stderr = (open(path + suffix, "w", buffering=1) for suffix in (".out", ".err"))
    exec(compile(open(path).read(), path, "exec"), names)
    print(os.getcwd(), file=sys.__stdout__, flush=True)
"""
INTERPRETERS = {"sh": ["bash", "-c", BASH], "python": [sys.executable, "-c", PYTHON]}


@dataclass
class Block:
    page: Path
    line: int
    language: str
    mark: str
    argument: str
    text: str

    def error(self, message):
        return PackagingError(f"{os.path.relpath(self.page)}:{self.line}: {message}")


def blocks(page):
    text = page.read_text("utf-8")
    for match in FENCE.finditer(text):
        mark, _, argument = match[3].partition("=")
        line = text.count("\n", 0, match.start()) + 1
        yield Block(page, line, match[2], mark, argument, textwrap.dedent(match[4]))


def stripped_lines(text):
    return "\n".join(line.strip() for line in text.strip().splitlines())


def steps(page):
    """Checks the page's marks and excerpts, and yields the blocks that are left to run."""
    for block in blocks(page):
        match block.language, block.mark:
            case (_, "untested") | ("text" | "mermaid", ""):
                pass
            case _, "from":
                source = (ROOT / block.argument).read_text("utf-8")
                if stripped_lines(block.text) not in stripped_lines(source):
                    raise block.error(f"this is not an excerpt of {block.argument}")
            case (
                ("sh" | "python" | "sql", "") | ("sh", "retry") | (_, "file" | "append" | "output")
            ):
                yield block
            case _:
                raise block.error(
                    "nothing tests this block: see tools/packaging/snippets.py for marks"
                )


class Runner:
    """The directory and the interpreters of one page."""

    def __init__(self, folder, env):
        self.env = env | {"EXAMPLES": str(ROOT / "examples")}
        self.folder = folder
        self.cwd = folder / "home"
        self.cwd.mkdir()
        self.interpreters = {}
        self.printed = ""

    def close(self):
        for interpreter in self.interpreters.values():
            with interpreter:
                kill(interpreter)

    def step(self, block):
        if block.mark in ("file", "append"):
            path = self.cwd / block.argument
            path.parent.mkdir(parents=True, exist_ok=True)
            before = path.read_text("utf-8") if block.mark == "append" else ""
            path.write_text(before + block.text, "utf-8")
        elif block.mark == "output":
            pattern = ".*".join(map(re.escape, stripped_lines(block.text).split("…")))
            if not re.fullmatch(pattern, stripped_lines(self.printed), re.S):
                raise block.error(f"the previous block printed:\n{self.printed}")
        elif block.mark == "retry":
            attempt = f'bash -eo pipefail -c {shlex.quote(block.text)} >"$snippet.out"'
            self.execute(block, "sh", f'until {attempt} 2>"$snippet.err"; do sleep 0.3; done')
        elif block.language == "sql":
            self.execute(block, "sh", f"quorumlite shell --bail data/app <<'EOF'\n{block.text}EOF")
        else:
            self.execute(block, block.language, block.text)

    def interpreter(self, language):
        if language not in self.interpreters:
            path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
            self.interpreters[language] = subprocess.Popen(
                INTERPRETERS[language],
                cwd=self.cwd,
                # `pip install` may only confirm that the test environment has the packages.
                env=os.environ | self.env | {"PATH": path, "PIP_NO_INDEX": "1"},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                start_new_session=True,
            )
        return self.interpreters[language]

    def execute(self, block, language, code):
        script = self.folder / f"line-{block.line:04}"
        script.write_text(code, "utf-8")
        interpreter = self.interpreter(language)
        timer = threading.Timer(BLOCK_SECONDS, kill, [interpreter])
        timer.start()
        try:
            print(script, file=interpreter.stdin, flush=True)
            cwd = interpreter.stdout.readline().strip()
        finally:
            timer.cancel()
        if not cwd:
            # Servers in the background still write to the files of earlier blocks.
            logs = [log for log in sorted(self.folder.glob("line-*.*")) if log.stat().st_size]
            tails = "".join(f"\n-- {log.name}\n{log.read_text('utf-8')[-1500:]}" for log in logs)
            raise block.error(f"this block failed, or took over {BLOCK_SECONDS} s{tails}")
        if language == "sh":
            self.cwd = Path(cwd)
        self.printed = script.with_suffix(".out").read_text("utf-8")


def needs_release(page):
    return any("../dist/" in block.text for block in steps(page))


def run(page, dist=None, env=None):
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        runner = Runner(Path(folder), env or {})
        if dist:
            shutil.copytree(dist, runner.cwd / "dist")
        try:
            for block in list(steps(page)):
                runner.step(block)
        finally:
            runner.close()


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("pages", nargs="*", type=Path, help="by default, all of docs/")
    parser.add_argument(
        "--quick",
        action="store_true",
        help="only check the marks and excerpts of the guides that start web servers",
    )
    parser.add_argument("--slow", action="store_true", help="run only those guides")
    args = parser.parse_args()
    everything = [*ROOT.glob("docs/*.md"), *ROOT.glob("docs/*/*.md")]
    failures = []
    for page in args.pages or sorted(p for p in everything if not EXCLUDED.fullmatch(p.stem)):
        started = time.monotonic()
        try:
            count = len(list(steps(page)))
            if page.stem in LINUX_ONLY and sys.platform != "linux":
                continue
            is_slow = SLOW.fullmatch(page.stem)
            is_skipped = (args.quick or needs_release(page)) if is_slow else args.slow
            if count and not is_skipped:
                run(page)
                seconds = time.monotonic() - started
                print(f"{os.path.relpath(page)}: {count} blocks, {seconds:.1f} s", flush=True)
        except PackagingError as failure:
            failures.append(str(failure))
    if failures:
        raise PackagingError("\n\n".join(failures))


if __name__ == "__main__":
    project.main(main)
