#!/bin/sh
# pyrqlite 2.2.3 takes "?" and ":word" inside string literals for parameters, so it rejects valid
# SQL that sqlite3 runs. It fails before it connects. The output seen is in the last lines.
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m pip install --quiet --target "$dir" pyrqlite==2.2.3
seen=$(PYTHONPATH=$dir python3 - <<'PYTHON'
import sqlite3
import pyrqlite.dbapi2 as pyrqlite

for sql in ["SELECT 'why?'", "SELECT 'urn:isbn'"]:
    sqlite3.connect(":memory:").execute(sql)
    try:
        pyrqlite.connect().execute(sql)
    except pyrqlite.ProgrammingError as error:
        print(error)
PYTHON
)
echo "$seen"
[ "$seen" = "parameter required but not given: SELECT 'why?'
parameter required but not given: SELECT 'urn:isbn'" ]
