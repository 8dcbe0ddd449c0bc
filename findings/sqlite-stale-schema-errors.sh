#!/bin/sh
# SQLite 3.55.0 reports some errors from the schema that a connection has cached, without looking for a
# newer one. After another connection has added a column, an INSERT with a value for it and a join USING
# it fail every time, until some other statement reads the file. A SELECT of that column works at once.
# Output seen through apsw:
#   table t has 1 columns but 2 values were supplied
#   cannot join using column b - column not present in both tables
#   ok ok ok
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >probe.py <<'END'
import apsw

first, second = apsw.Connection("a.db"), apsw.Connection("a.db")
first.execute("CREATE TABLE t(a)")
second.execute("ALTER TABLE t ADD b")


def attempt(sql):
    try:
        first.execute(sql).fetchall()
        return "ok"
    except apsw.SQLError as error:
        return str(error).removeprefix("SQLError: ")


insert, join = "INSERT INTO t VALUES (1, 2)", "SELECT * FROM t JOIN t AS u USING (b)"
print(attempt(insert))
print(attempt(join))
print(attempt("SELECT b FROM t"), attempt(insert), attempt(join))
END
python3 -m pip install --quiet --no-compile --target site apsw==3.55.0.0
seen=$(PYTHONPATH=site python3 probe.py)
echo "$seen"
[ "$seen" = "table t has 1 columns but 2 values were supplied
cannot join using column b - column not present in both tables
ok ok ok" ]
