#!/bin/sh
# SQLite 3.55.0 writes a WAL frame's page before its 24-byte header; 3.54.1 writes the header first.
# A VFS that detects commits from the order of writes has to handle both.
# Output seen through apsw: "3.54.1 24 4096" and "3.55.0 4096 24".
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >probe.py <<'END'
import apsw

sizes = []

class File(apsw.VFSFile):
    def xWrite(self, data, offset):
        sizes.append(len(data))
        super().xWrite(data, offset)

class Vfs(apsw.VFS):
    def xOpen(self, name, flags):
        return File("", name, flags)

vfs = Vfs("probe", "")
db = apsw.Connection(apsw.sqlite_lib_version() + ".db", vfs="probe")
db.pragma("journal_mode", "wal")
db.execute("CREATE TABLE t(v)")
sizes.clear()
db.execute("INSERT INTO t VALUES (1)")
print(*sizes)
END
check() {
    python3 -m pip install --quiet --no-compile --target "$1" "apsw==$1.0"
    seen=$(PYTHONPATH=$1 python3 probe.py)
    echo "$1 $seen"
    [ "$seen" = "$2" ]
}
check 3.54.1 "24 4096"
check 3.55.0 "4096 24"
