#!/bin/sh
# SQLite 3.55.0 reports a violated CHECK with three different codes, so drivers raise different exceptions:
# SQLITE_CONSTRAINT_CHECK for INSERT, plain SQLITE_CONSTRAINT for ADD CONSTRAINT, SQLITE_ERROR for ADD COLUMN.
# Only the first names the constraint. The output seen through apsw is at the end.
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m pip install --quiet --no-compile --target "$dir" apsw==3.55.0.0
cat >"$dir/probe.py" <<'END'
import apsw

db = apsw.Connection(":memory:")
db.execute("CREATE TABLE t(a CONSTRAINT positive CHECK (a > 0)); INSERT INTO t VALUES (1)")
for sql in (
    "INSERT INTO t VALUES (0)",
    "ALTER TABLE t ADD CONSTRAINT big CHECK (a > 5)",
    "ALTER TABLE t ADD COLUMN b DEFAULT 1 CONSTRAINT big CHECK (b > 5)",
):
    try:
        db.execute(sql)
    except apsw.Error as error:
        print(error.extendedresult, error)
END
seen=$(python3 "$dir/probe.py")
echo "$seen"
[ "$seen" = "275 CHECK constraint failed: positive
19 constraint failed
1 CHECK constraint failed" ]
