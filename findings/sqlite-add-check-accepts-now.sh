#!/bin/sh
# SQLite 3.55.0 lets ALTER TABLE ADD CHECK use unixepoch('now'), and existing rows pass its validation.
# Inserting an equal row then fails, because a CHECK constraint may not read the clock.
# Output seen through apsw: "altered; non-deterministic use of unixepoch() in a CHECK constraint".
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m pip install --quiet --no-compile --target "$dir" apsw==3.55.0.0
cat >"$dir/probe.py" <<'END'
import apsw

db = apsw.Connection(":memory:")
db.execute("CREATE TABLE event(at); INSERT INTO event VALUES (1)")
db.execute("ALTER TABLE event ADD CHECK (at < unixepoch('now'))")
try:
    db.execute("INSERT INTO event VALUES (1)")
except apsw.SQLError as error:
    print(f"altered; {error}")
END
seen=$(python3 "$dir/probe.py")
echo "$seen"
[ "$seen" = "altered; non-deterministic use of unixepoch() in a CHECK constraint" ]
