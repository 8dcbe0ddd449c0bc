#!/bin/sh
# In SQLite 3.55.0 on Linux, a connection that is opened read-only still opens the WAL for writing, so a
# tool that watches files cannot tell it from a writer by that file. Only the database is opened read-only.
# Output seen through apsw: "a.db=read a.db-shm=write a.db-wal=write".
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
python3 -m pip install --quiet --no-compile --target site apsw==3.55.0.0
cat >probe.py <<'END'
import fcntl, os, pathlib, apsw

writer = apsw.Connection("a.db")
writer.execute("PRAGMA journal_mode=WAL; CREATE TABLE t(v)").fetchall()
writer.close()
reader = apsw.Connection("a.db", apsw.SQLITE_OPEN_READONLY)
reader.execute("SELECT * FROM t").fetchall()
modes = []
for link in list(pathlib.Path("/proc/self/fd").iterdir()):
    if (name := link.resolve().name).startswith("a.db"):
        writes = fcntl.fcntl(int(link.name), fcntl.F_GETFL) & os.O_RDWR
        modes.append(f"{name}={'write' if writes else 'read'}")
print(*sorted(modes, key=lambda mode: mode.split("=")[0]))
END
seen=$(PYTHONPATH=site python3 probe.py)
echo "$seen"
[ "$seen" = "a.db=read a.db-shm=write a.db-wal=write" ]
