#!/bin/sh
# In SQLite 3.55.0, sqlite3_stmt_readonly() is true for DROP TRIGGER IF EXISTS and CREATE TRIGGER IF NOT
# EXISTS when they have nothing to do. It is false for the same statements about other objects. Code that
# sends read-only statements to a replica therefore runs these two there.
# Output seen through apsw:
#   TABLE False
#   VIEW False
#   INDEX False
#   TRIGGER True
#   CREATE TABLE False
#   CREATE TRIGGER True
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >probe.py <<'END'
import apsw
import apsw.ext

db = apsw.Connection(":memory:")
create = "CREATE TRIGGER IF NOT EXISTS g AFTER INSERT ON t BEGIN SELECT 1; END"
db.execute(f"CREATE TABLE t(a); {create}")
for kind in "TABLE", "VIEW", "INDEX", "TRIGGER":
    print(kind, apsw.ext.query_info(db, f"DROP {kind} IF EXISTS missing").is_readonly)
print("CREATE TABLE", apsw.ext.query_info(db, "CREATE TABLE IF NOT EXISTS t(a)").is_readonly)
print("CREATE TRIGGER", apsw.ext.query_info(db, create).is_readonly)
END
python3 -m pip install --quiet --no-compile --target site apsw==3.55.0.0
seen=$(PYTHONPATH=site python3 probe.py)
echo "$seen"
[ "$seen" = "TABLE False
VIEW False
INDEX False
TRIGGER True
CREATE TABLE False
CREATE TRIGGER True" ]
