"""Finds the scenarios, and installs their packages and Quorumlite's."""

import functools
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

APPS = Path(__file__).resolve().parent
ROOT = APPS.parent
WORK = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "apps"
LIBRARY_SUFFIX = "dylib" if sys.platform == "darwin" else "so"


def run(*command, **options):
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, **options)


class Scenario:
    """A program with the header that README.md describes. Subclasses add a package manager."""

    def __init__(self, source):
        language = source.parent.name
        self.source = source
        self.name = f"{language}/{source.stem}"
        self.home = WORK / self.name
        self.packages = self.header("packages")
        [self.database] = self.header("database") or ["app.db"]
        # Under its own name, huey.py would hide the package that it imports.
        self.program = self.home / f"scenario{source.suffix}"
        self.command = [*(self.header("command") or [language]), self.program]
        self.env = {k: v for k, v in os.environ.items() if not re.match("QUORUMLITE_|PYTHON", k)}
        self.env["PATH"] = f"{self.home / self.BIN}{os.pathsep}{os.environ['PATH']}"
        self.env["DO_NOT_TRACK"] = "true"

    def header(self, key):
        lines = re.findall(rf"^(?:#|//) {key}: (.+)$", self.source.read_text(), re.M)
        return " ".join(lines).split()

    def launch(self, database, node):
        """The command and its variables. `node` has the node's, or is None for the original."""
        if node is None:
            return self.command, {}
        return ["quorumlite", "run", "--once", "--database", database, "--", *self.command], node

    def install(self, options):
        """Installs the packages unless they are cached, and the current program and Quorumlite."""
        stamp = self.home / "installed.txt"
        wanted = " ".join([options.python, *self.packages])
        if not stamp.exists() or stamp.read_text() != wanted:
            shutil.rmtree(self.home, ignore_errors=True)
            self.home.mkdir(parents=True)
            self.install_packages(options)
            stamp.write_text(wanted)
        shutil.copy(self.source, self.program)
        for shared in self.source.parent.glob("_[!_]*"):
            if shared.is_dir():
                shutil.copytree(shared, self.home / shared.name, dirs_exist_ok=True)
            else:
                shutil.copy(shared, self.home)
        if options.modes:
            self.install_quorumlite(options.libraries.resolve())

    def runtime(self):
        """The runtime's name and version, such as `python 3.13.1`."""
        output = subprocess.check_output([self.command[0], "--version"], env=self.env, text=True)
        return self.command[0] + " " + re.search(r"\d[\d.]+", output)[0]


class PythonScenario(Scenario):
    BIN = "venv/bin"

    def __init__(self, source):
        super().__init__(source)
        self.env["PYTHONPATH"] = str(self.home)

    def pip_install(self, *arguments):
        run("uv", "pip", "install", "--quiet", "--python", self.home / "venv", *arguments)

    def install_packages(self, options):
        run("uv", "venv", "--quiet", "--python", options.python, self.home / "venv")
        self.pip_install(*self.packages)

    def install_quorumlite(self, libraries):
        self.pip_install(wheel(libraries))


@functools.cache
def wheel(libraries):
    library = libraries / f"lib_quorumlite.{LIBRARY_SUFFIX}"
    run(sys.executable, ROOT / "packaging/dev_wheel.py", "pack", library, WORK / "wheel")
    return next((WORK / "wheel").glob("*.whl"))


class NodeScenario(Scenario):
    BIN = "node_modules/.bin"

    def install_packages(self, options):
        (self.home / "package.json").write_text('{"private": true}\n')
        flags = ["--loglevel=error", "--no-audit", "--no-fund"]
        env = self.env | {"CFLAGS": "-O0", "CXXFLAGS": "-O0"}
        # A driver without a prebuilt library must be compiled for the scenario's own Node.js.
        if runtime := [name for name in self.packages if name.startswith("node@")]:
            # A later installation in the same folder would remove the headers.
            folder = WORK / runtime[0]
            run("npm", "install", "--prefix", folder, *flags, *runtime)
            headers = next(folder.glob("**/include/node/node.h"))
            env["npm_config_nodedir"] = str(headers.parents[2])
        run("npm", "install", *flags, *self.packages, cwd=self.home, env=env)

    def install_quorumlite(self, libraries):
        # `npm install` would link to the checkout, which has its own drizzle-orm, or compile.
        package = self.home / "node_modules/quorumlite"
        shutil.rmtree(package, ignore_errors=True)
        for folder in "dist", "scripts":
            shutil.copytree(ROOT / "bindings-node" / folder, package / folder)
        shutil.copy(ROOT / "bindings-node/package.json", package)
        library = libraries / f"libquorumlite_node.{LIBRARY_SUFFIX}"
        run("node", package / "scripts/native.mjs", "--library", library)
        command = self.home / self.BIN / "quorumlite"
        command.parent.mkdir(exist_ok=True)
        command.unlink(missing_ok=True)
        command.symlink_to(package / "dist/cli.js")
        command.chmod(0o755)


def scenarios():
    return [
        *map(PythonScenario, sorted(APPS.glob("python/[!_]*.py"))),
        *map(NodeScenario, sorted(APPS.glob("node/[!_]*.mjs"))),
    ]
