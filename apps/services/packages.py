"""Installs the applications, Node.js and Quorumlite into the cache."""

import os
import re
import shutil

from installation import LIBRARY_SUFFIX, ROOT, run, wheel

NODE = "node@24.24.0"
ENV = {k: v for k, v in os.environ.items() if not re.match("QUORUMLITE_|PYTHON|NODE_OPTIONS", k)}


def install(home, packages, python=None, env=ENV):
    """Installs from PyPI if `python` is given, and otherwise from npm, unless that is cached."""
    stamp, wanted = home / "installed.txt", " ".join(packages)
    if stamp.exists() and stamp.read_text() == wanted:
        return
    shutil.rmtree(home, ignore_errors=True)
    home.mkdir(parents=True)
    if python:
        run("uv", "venv", "--quiet", "--python", python, home / "venv")
        run("uv", "pip", "install", "--quiet", "--python", home / "venv", *packages)
    else:
        (home / "package.json").write_text('{"private": true, "type": "module"}\n')
        flags = ["--loglevel=error", "--no-audit", "--no-fund"]
        run("npm", "install", "--ignore-scripts", *flags, *packages, cwd=home, env=env)
        # Other packages' scripts download or compile things that the scenarios do not use.
        run("npm", "rebuild", *flags, "node", "sqlite3", "better-sqlite3", cwd=home, env=env)
    stamp.write_text(wanted)


def language(application):
    return "python" if "==" in application.packages[0] else "node"


def install_application(application, options):
    """Returns the environment in which the application's commands are found."""
    home = options.cache / application.name
    if language(application) == "python":
        install(home, application.packages, options.python)
        return ENV | {"PATH": f"{home}/venv/bin:{ENV['PATH']}"}
    node = options.cache / "node"
    install(node, [NODE])
    env = ENV | {"PATH": f"{home}/node_modules/.bin:{node}/node_modules/.bin:{ENV['PATH']}"}
    # With these, node-gyp downloads no headers, and compiles SQLite in less time.
    headers = next(node.glob("**/include/node/node.h")).parents[2]
    build = {"npm_config_nodedir": str(headers), "CFLAGS": "-O1", "CXXFLAGS": "-O1"}
    install(home, application.packages, env=build | env)
    return env


def install_quorumlite(options):
    """Installs both packages apart from the applications. Returns the command for each language."""
    home = options.cache / "quorumlite"
    shutil.rmtree(home, ignore_errors=True)
    install(home, [str(wheel(options.libraries))], options.python)
    package = home / "node_modules/quorumlite"
    for folder in "dist", "scripts":
        shutil.copytree(ROOT / "bindings-node" / folder, package / folder)
    shutil.copy(ROOT / "bindings-node/package.json", package)
    library = options.libraries / f"libquorumlite_node.{LIBRARY_SUFFIX}"
    run("node", package / "scripts/native.mjs", "--library", library)
    return {"python": [home / "venv/bin/quorumlite"], "node": ["node", package / "dist/cli.js"]}
