"""Follows the getting-started pages of Python, Node.js and Rust, top to bottom in one directory.

The word after a code block's language marks its role. Every block must be used, in the order of
the page, and no data is deleted between them. Kotlin and Swift have scripts beside their packages.
As a program this tests the local build (`make docs-test`); install_check.py uses it for dist/.
"""

import argparse
import json
import os
import re
import shlex
import sys
import tempfile
import threading
import time
from pathlib import Path

import npm_registry
import project
import snippets
from machine import Machine, kill
from project import ROOT, PackagingError, run, say

# The second form is Rust's.
WROTE_AND_READ = re.compile(r"(?:\[\[Integer\()?([1-9]\d*)(?: rows|\)\]\]); .*n([123]).* leads")


def blocks(path):
    return [(f"{b.language} {b.mark}".strip(), b.text) for b in snippets.blocks(path)]


def tutorial(language):
    return ROOT / "docs/tutorials" / f"getting-started-{language}.md"


def code(language, mark):
    """All blocks with this mark in a language's tutorial and in the page that continues it."""
    paths = [tutorial(language), ROOT / "docs/reference" / f"{language}.md"]
    found = [text for path in paths for other, text in blocks(path) if other == mark]
    if not found:
        raise PackagingError(f"no block for {language} begins with ```{mark}")
    return "".join(found)


class Page:
    def __init__(self, language):
        self.path = tutorial(language)
        self.unused = blocks(self.path)

    def take(self, mark):
        """The text of the next block, which must have this mark."""
        if not self.unused or self.unused[0][0] != mark:
            raise PackagingError(f"{self.path.name}: the next block does not begin with ```{mark}")
        return self.unused.pop(0)[1]

    def finish(self):
        if self.unused:
            raise PackagingError(
                f"{self.path.name}: nothing runs the block ```{''.join(self.unused[0])}"
            )


def prints(machine, script, expected):
    if (printed := machine.run(script)) != expected:
        raise PackagingError(f"{script}\nprinted {printed!r} instead of {expected!r}")


def install(machine, before, command):
    """Runs `command` and returns its duration in seconds."""
    begun = time.monotonic()
    machine.run(before + command)
    return time.monotonic() - begun


def cluster(start):
    """Runs three members, kills the leader, checks that the others continue, and restarts it.

    `start` takes a member's number and returns its process.
    """
    members = {}

    def wait_for(number, what, holds):
        """Returns the first count of rows and leader that the member prints and `holds` accepts."""
        timer = threading.Timer(180, kill, [members[number]])
        timer.start()
        lines = []
        try:
            for line in members[number].stdout:
                lines.append(line)
                if (found := WROTE_AND_READ.match(line)) and holds(*map(int, found.groups())):
                    return int(found[1]), int(found[2])
        finally:
            timer.cancel()
        raise PackagingError(f"member {number} does not {what}:\n{''.join(lines)}")

    try:
        members = {number: start(number) for number in (1, 2, 3)}
        leaders = [wait_for(number, "write and read", lambda *_: True)[1] for number in members]
        if leaders == list(members):
            raise PackagingError("each member leads a cluster of its own")
        old = leaders[-1]
        survivor = old % 3 + 1
        kill(members[old])
        count, _ = wait_for(survivor, "get a new leader", lambda _, leader: leader != old)
        members[old] = start(old)
        wait_for(old, "catch up", lambda rows, _: rows > count)
    finally:
        for member in members.values():
            kill(member)


def python(machine):
    """Returns the duration of the install, in seconds."""
    page, app = Page("python"), machine.home / "my-app"
    machine.run(page.take("sh project"))
    enter = "cd my-app && . .venv/bin/activate\n"
    seconds = install(machine, enter, page.take("sh release"))

    (app / "hello.py").write_text(page.take("python node"))
    prints(machine, f"{enter}python hello.py", "1 ann\n")
    prints(machine, enter + page.take("sh shell"), "ann\n")
    (app / "member.py").write_text(page.take("python cluster"))
    cluster(lambda number: machine.start(f"{enter}exec python -u member.py {number}"))
    page.finish()
    return seconds


NODE_FRAGMENTS = """\
import {{ open }} from "quorumlite";
const node = await open("data/n1");
{}
console.log(left);
"""


def node(machine):
    """Returns the duration of the slowest install, in seconds."""
    page, app = Page("node"), machine.home / "my-app"
    machine.env["npm_config_cache"] = f"{machine.inside}/.npm"
    begin, enter = page.take("sh project"), "cd my-app\n"
    installs = [page.take("sh release"), "npm install quorumlite"]
    hello = page.take("js node")
    platform = machine.run("node -p 'process.platform + \"-\" + process.arch'").strip()
    seconds = 0
    with npm_registry.serve(machine.home / "dist/npm") as url:
        machine.env["npm_config_registry"] = url
        for command in installs:
            machine.run(f"rm -rf my-app .npm\n{begin}")
            seconds = max(seconds, install(machine, enter, command))
            machine.run(f"{enter}npm ci")
            taken = machine.run(f"{enter}ls node_modules/@quorumlite").split()
            if len(taken) != 1 or not taken[0].startswith(platform):
                raise PackagingError(f"for {platform}, npm has installed {taken}")
            if "hasInstallScript" in (app / "package-lock.json").read_text():
                raise PackagingError("a package has an install script")
            (app / "hello.mjs").write_text(hello)
            prints(machine, f"{enter}node hello.mjs", "1 ann\n")

    prints(machine, enter + page.take("sh shell"), "ann\n")
    (app / "member.mjs").write_text(page.take("js cluster"))
    cluster(lambda number: machine.start(f"{enter}exec node member.mjs {number}"))
    (app / "fragments.mjs").write_text(NODE_FRAGMENTS.format(code("node", "js fragment")))
    prints(
        machine, f"{enter}NO_COLOR=1 node fragments.mjs", "2 1 false\n2 people\ninsert bob\n70\n"
    )
    page.finish()
    return seconds


def rust(machine, compile_main=None):
    """`compile_main` stands in for the project and cargo, which would compile everything anew."""
    page, app = Page("rust"), machine.home / "my-app"
    begin = page.take("sh project") + page.take("sh release")
    machine.run("mkdir -p my-app/src" if compile_main else begin + "cargo add serde -F derive")
    build, command = compile_main or "cargo build", "./main" if compile_main else "cargo run -q --"
    hello, member = page.take("rust,no_run"), page.take("rust,no_run")
    (app / "src/main.rs").write_text(hello + "#[allow(unused)]\nmod more;")
    (app / "src/more.rs").write_text(code("rust", "rust"))
    machine.run(f"cd my-app && {build}", seconds=3600)
    prints(machine, f"cd my-app && {command}", 'Some(1) Some(Text("ann"))\n')
    (app / "src/main.rs").write_text(member)
    machine.run(f"cd my-app && {build}")
    cluster(lambda number: machine.start(f"cd my-app && exec {command} {number}"))
    page.finish()


def rustc_with_the_workspace():
    """A command that compiles src/main.rs with the libraries that the tests were built with."""
    built = ["cargo", "build", "--locked", "--workspace", "--example", "hello", "--quiet"]
    lines = run(*built, "--message-format=json-render-diagnostics", capture=True).splitlines()
    command = ["rustc", "--edition=2024", "-Cstrip=symbols", "src/main.rs"]
    for message in map(json.loads, lines):
        command += [f"-L{path}" for path in message.get("linked_paths", [])]
        if message["reason"] != "compiler-artifact":
            continue
        # Cargo builds each crate in a folder of its own.
        folders = {Path(file).parent for file in message["filenames"]}
        command += [f"-Ldependency={folder}" for folder in sorted(folders)]
        name = message["target"]["name"]
        if name in ("quorumlite", "serde", "tokio") and message["target"]["kind"] == ["lib"]:
            command.append(f"--extern={name}={message['filenames'][0]}")
    return shlex.join(command)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("language", choices=["python", "node", "rust"])
    parser.add_argument("--wheels", type=Path, help="for Python: the folder of its wheel")
    args = parser.parse_args()
    say(f"docs/tutorials/getting-started-{args.language}.md, word for word")
    with tempfile.TemporaryDirectory() as temporary:
        dist = Path(temporary)
        if args.language == "python":
            (dist / "python").symlink_to(args.wheels.resolve())
        if args.language == "node":
            built = (ROOT / "bindings-node/native").glob("quorumlite.*.node")
            libraries = [f"{path.name.split('.')[1]}={path}" for path in built]
            run("node", "bindings-node/scripts/release.mjs", "--out", dist / "npm", *libraries)
        # The system's python3 may be too old.
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        with Machine(dist, env={"PATH": path}) as machine:
            if args.language == "rust":
                rust(machine, rustc_with_the_workspace())
            else:
                {"python": python, "node": node}[args.language](machine)


if __name__ == "__main__":
    project.main(main)
