"""Installs an application's released packages into a folder of its own, without root."""

import contextlib
import fcntl
import os
import re
import shutil
import subprocess
import sysconfig
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
ENV = {k: v for k, v in os.environ.items() if not re.match("QUORUMLITE_|PYTHON|NODE_OPTIONS", k)}
# Some drivers contain SQLite, which compiles much sooner with little optimization.
# isolated-vm 5 uses `uint32_t` without its header, which GCC 16's other headers no longer include.
COMPILER_FLAGS = {"CFLAGS": "-O1", "CXXFLAGS": "-O1 -include cstdint"}


def run(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **options).stdout


class Packages:
    """Packages from one registry. Each kind keeps to its own subfolder of `home`."""

    # The folder with the commands, relative to `home`.
    commands = "bin"

    def __init__(self, *names):
        self.names = names

    def __repr__(self):
        return f"{type(self).__name__}{vars(self)}"

    def install(self, home, env, options):
        """Fills an empty `home`."""

    def refresh(self, home):
        """Runs after `install`, and also when the installation is cached."""

    def environment(self, home, env, options):
        """Returns `env` with what is needed to install and to run the packages."""
        return env | {"PATH": f"{home / self.commands}:{env['PATH']}"}

    def version(self, home):
        return re.split("[=@:]", self.names[0])[-1].removeprefix("v")


class PyPI(Packages):
    """`name==1.2.3`. `python` is a version or a command, if the default does not suit them."""

    commands = "venv/bin"

    def __init__(self, *names, python=None):
        self.names, self.python = names, python

    def install(self, home, env, options):
        run("uv", "venv", "--quiet", "--python", self.python or options.python, home / "venv")
        run("uv", "pip", "install", "--quiet", "--python", home / "venv", *self.names, env=env)


class Npm(Packages):
    """`name@1.2.3`. Of all packages, only the drivers and those in `scripts` run their scripts."""

    commands = "node_modules/.bin"

    def __init__(self, *names, node="24.24.0", scripts=()):
        self.names, self.node, self.scripts = names, node, scripts

    def environment(self, home, env, options):
        if self.node:
            runtime = options.cache / f"node-{self.node}"
            packages = Npm(f"node@{self.node}", node=None, scripts=("node",))
            env = env | {"PATH": install(runtime, [packages], options)["PATH"]}
            # With this, node-gyp downloads no headers.
            headers = next(runtime.glob("**/include/node/node.h")).parents[2]
            env["npm_config_nodedir"] = str(headers)
        return super().environment(home, env, options)

    def install(self, home, env, options):
        (home / "package.json").write_text('{"private": true, "type": "module"}\n')
        flags = ["--loglevel=error", "--no-audit", "--no-fund"]
        run("npm", "install", "--ignore-scripts", *flags, *self.names, cwd=home, env=env)
        # sqlite3 5 builds with node-gyp 8, which imports distutils. Python 3.12 has removed that.
        python = run("uv", "python", "find", "--no-project", "3.11").strip()
        env = env | {"NODE_GYP_FORCE_PYTHON": python}
        # Other packages' scripts download or compile things that the scenarios do not use.
        run("npm", "rebuild", *flags, "sqlite3", "better-sqlite3", *self.scripts, cwd=home, env=env)


class Pnpm(Npm):
    """One package from npm that has a lock file for pnpm. It is unpacked in `home`."""

    def __init__(self, name, pnpm):
        super().__init__(name)
        self.pnpm = pnpm

    def install(self, home, env, options):
        archive = run("npm", "pack", "--loglevel=error", *self.names, cwd=home, env=env).strip()
        run("tar", "--extract", "--strip-components=1", "--file", archive, cwd=home)
        pnpm = "npx", "--yes", f"pnpm@{self.pnpm}"
        run(*pnpm, "install", "--prod", "--frozen-lockfile", cwd=home, env=env)


class Debian(Packages):
    """Names without versions, because Debian removes a version when it publishes a fix.

    The packages, and those dependencies that this machine lacks, are unpacked into `home/root`.
    Their maintainer scripts do not run, so they start no service and configure nothing.
    """

    commands = "root/usr/bin"

    def install(self, home, env, options):
        root, archives = home / "root", home / "archives"
        (archives / "partial").mkdir(parents=True)
        flags = ["--download-only", "--reinstall", "--no-install-recommends", "--yes"]
        settings = f"Dir::Cache::archives={archives}", "Debug::NoLocking=1", "APT::Sandbox::User="
        run("apt-get", "install", *flags, *(f"-o={s}" for s in settings), *self.names)
        for archive in archives.glob("*.deb"):
            run("dpkg", "--extract", archive, root)
        # A link leads to the unpacked file if there is one, and otherwise to this machine's.
        for link in [path for path in root.rglob("*") if path.is_symlink()]:
            target = os.path.normpath("/" / link.parent.relative_to(root) / link.readlink())
            inside = root / target[1:]
            link.unlink()
            is_outside = os.path.exists(target) and not os.path.lexists(inside)
            link.symlink_to(target if is_outside else inside)

    def environment(self, home, env, options):
        system = sysconfig.get_config_var("MULTIARCH")
        folders = [home / "root" / lib / sub for lib in ("usr/lib", "lib") for sub in (system, "")]
        libraries = {"LD_LIBRARY_PATH": ":".join(map(str, folders))}
        return super().environment(home, env, options) | libraries

    def version(self, home):
        [archive] = home.glob(f"archives/{self.names[0]}_*.deb")
        return re.match(r"(\d+:)?([\d.]+)", run("dpkg", "--field", archive, "Version"))[2]


class Conda(Packages):
    """`name=1.2.3` from conda-forge."""

    commands = "conda/bin"

    def install(self, home, env, options):
        flags = ["--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]
        run("micromamba", "create", *flags, "--prefix", home / "conda", *self.names)


class Project(Packages):
    """A Cargo project in this repository. The table shows the version of a dependency."""

    commands = "target/debug"

    def __init__(self, folder, version_of):
        self.folder, self.version_of = folder, version_of

    def refresh(self, home):
        run("cargo", "build", "--quiet", "--target-dir", home / "target", cwd=ROOT / self.folder)

    def version(self, home):
        return run("cargo", "pkgid", self.version_of, cwd=ROOT / self.folder).split("@")[-1].strip()


def find_changes(home, since):
    """The files of an installation that have changed since a time, except Python's bytecode."""
    skipped = "(", "-path", home / "runs", "-o", "-name", "__pycache__", ")", "-prune"
    changed = "-type", "f", "-newerct", f"@{since}", "-print"
    return run("find", home, *skipped, "-o", *changed).splitlines()


@contextlib.contextmanager
def locked(path):
    """Keeps two runs of the harness from installing into one folder at once."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path, "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def install(home, packages, options):
    """Installs the packages unless they are cached. Returns the environment that finds them."""
    env = ENV
    for kind in packages:
        env = kind.environment(home, env, options)
    stamp, wanted = home / "installed.txt", repr(packages)
    with locked(home.with_name(f"{home.name}.lock")):
        if not stamp.exists() or stamp.read_text() != wanted:
            shutil.rmtree(home, ignore_errors=True)
            home.mkdir()
            for kind in packages:
                kind.install(home, COMPILER_FLAGS | env, options)
            stamp.write_text(wanted)
        for kind in packages:
            kind.refresh(home)
    return env
