"""Cases of install_check.py for the parts of a package that no tutorial uses."""

import time
import urllib.request

import npm_registry
import pages
from machine import Machine, kill
from project import ROOT, PackagingError

HTTP = "127.0.0.1:7001"
CREATE = "CREATE TABLE t AS SELECT '[1, 2, 3]' AS v, uuid7()"  # Plain SQLite lacks that function.

IMPORT_ALL = """\
const { exports: entries } = require("quorumlite/package.json");
for (const entry of Object.keys(entries)) {
  if (entry === "./sqlite" && !require("node:module").isBuiltin("node:sqlite")) continue;
  if (!entry.endsWith(".json")) import(entry.replace(".", "quorumlite"));
}
"""


def console(machine, tool):
    """Checks that the command line tool `tool` serves this commit's web console."""
    headers = {"Accept-Encoding": "gzip"}
    request = urllib.request.Request(f"http://{HTTP}/console/console.js", headers=headers)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    server = machine.start(f"exec {tool} serve served --http {HTTP}")
    deadline, served = time.monotonic() + 60, None
    try:
        while served is None:
            try:
                served = opener.open(request, timeout=60).read()
            except OSError as error:
                if server.poll() is not None or time.monotonic() > deadline:
                    kill(server)
                    raise PackagingError(f"no console: {error}\n{server.stdout.read()}") from None
                time.sleep(0.1)
    finally:
        kill(server)
    if served != (ROOT / "core/http/console/dist/console.js.gz").read_bytes():
        raise PackagingError(f"{tool} serves the console of another commit")


def replicate(machine, tool, application):
    """Checks that `quorumlite run` replicates an application that executes CREATE on app.db."""
    machine.run(f"XDG_CACHE_HOME=$PWD/cache {tool} run --database app.db -- {application}")
    pages.prints(machine, f"{tool} shell app.db.quorumlite 'SELECT vec_length(v) FROM t'", "3\n")


def replicate_python(machine, tool, interpreter):
    program = f'import sqlite3\nsqlite3.connect("app.db").execute("{CREATE}")'
    (machine.home / "app.py").write_text(program)
    replicate(machine, tool, f"{interpreter} app.py")


def python(dist):
    with Machine(dist) as machine:
        machine.run("python3 -m venv v && v/bin/pip install --no-index -f dist/python quorumlite")
        replicate_python(machine, "v/bin/quorumlite", "v/bin/python")
        console(machine, "v/bin/quorumlite")
    return "quorumlite run, sqlite-vec and the console work"


def node(dist):
    with Machine(dist) as machine, npm_registry.serve(dist / "npm") as url:
        others = "better-sqlite3@13 drizzle-orm@0.45 kysely@0.29"
        machine.run(f"echo {{}} >package.json && npm install {others}")
        machine.run(f"npm install --ignore-scripts --registry {url} quorumlite")
        (machine.home / "all.cjs").write_text(IMPORT_ALL)
        machine.run("node all.cjs")
        program = f'require("better-sqlite3")("app.db").exec("{CREATE}");'
        (machine.home / "app.cjs").write_text(program)
        replicate(machine, "node_modules/.bin/quorumlite", "node app.cjs")
        console(machine, "node_modules/.bin/quorumlite")
    return "all entry points load; quorumlite run, sqlite-vec and the console work"
