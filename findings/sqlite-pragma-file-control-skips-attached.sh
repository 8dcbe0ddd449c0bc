#!/bin/sh
# SQLite 3.55.0 applies `PRAGMA locking_mode = EXCLUSIVE` to every attached database, but sends
# SQLITE_FCNTL_PRAGMA only to the main one. The VFS of an attached file is not told, and then sees
# commits without any call to xLock.
# Output seen: "pragmas: [] mode: exclusive locks in the second commit: 0".
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv"
"$dir/venv/bin/pip" install --quiet --disable-pip-version-check apsw==3.55.0.0
cd "$dir"
seen=$(venv/bin/python - <<'END'
import apsw

pragmas, locks = [], []

class File(apsw.VFSFile):
    def xLock(self, level):
        locks.append(level)
        super().xLock(level)

    def xFileControl(self, op, pointer):
        if op == apsw.SQLITE_FCNTL_PRAGMA:
            pragmas.append(apsw.VFSFcntlPragma(pointer).name)
        return super().xFileControl(op, pointer)

class Vfs(apsw.VFS):
    def xOpen(self, name, flags):
        return File("", name, flags)

vfs = Vfs("observed", "")
db = apsw.Connection("main.db", apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE | apsw.SQLITE_OPEN_URI)
db.execute("ATTACH 'file:other.db?vfs=observed' AS other")
db.execute("PRAGMA locking_mode = EXCLUSIVE").fetchall()
told = list(pragmas)
db.execute("CREATE TABLE other.t(v)")
locks.clear()
db.execute("INSERT INTO t VALUES (1)")
mode = db.execute("PRAGMA other.locking_mode").get
assert pragmas == ["locking_mode"], "a PRAGMA that names the database does reach the VFS"
print("pragmas:", told, "mode:", mode, "locks in the second commit:", len(locks))
END
)
echo "$seen"
[ "$seen" = "pragmas: [] mode: exclusive locks in the second commit: 0" ]
