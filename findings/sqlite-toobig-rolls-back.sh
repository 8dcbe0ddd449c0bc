#!/bin/sh
# In SQLite 3.55.0, SQLITE_TOOBIG from a single-row INSERT rolls back the whole transaction, earlier
# statements included. In 3.54.1 only the INSERT fails.
# Output seen through apsw: "3.54.1 open=True rows=1" and "3.55.0 open=False rows=0".
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >probe.py <<'END'
import apsw

db = apsw.Connection(":memory:")
db.execute("CREATE TABLE t(v); BEGIN; INSERT INTO t VALUES (1)")
db.limit(apsw.SQLITE_LIMIT_LENGTH, 1000)
try:
    db.execute("INSERT INTO t VALUES (zeroblob(2000))")
except apsw.TooBigError:
    print(f"open={db.in_transaction} rows={db.execute('SELECT count(*) FROM t').get}")
END
check() {
    python3 -m pip install --quiet --no-compile --target "$1" "apsw==$1.0"
    seen=$(PYTHONPATH=$1 python3 probe.py)
    echo "$1 $seen"
    [ "$seen" = "$2" ]
}
check 3.54.1 "open=True rows=1"
check 3.55.0 "open=False rows=0"
