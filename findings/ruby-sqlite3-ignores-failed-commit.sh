#!/bin/sh
# get_first_value of the gem sqlite3 1.4.2 returns the value of INSERT ... RETURNING although its commit fails,
# here for a deferred foreign key. Output seen with Debian 12's package: "returned 1, stored 0".
set -eu
dpkg -s ruby ruby-sqlite3 >/dev/null 2>&1 ||
    { apt-get update -qq && apt-get install -y -qq ruby 'ruby-sqlite3=1.4.2-*'; }
seen=$(ruby <<'END'
gem "sqlite3", "1.4.2"
require "sqlite3"
db = SQLite3::Database.new(":memory:")
db.execute("PRAGMA foreign_keys = ON")
db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
id = db.get_first_value("INSERT INTO t VALUES (1, 2) RETURNING id")
puts "returned #{id}, stored #{db.execute("SELECT * FROM t").length}"
END
)
echo "$seen"
[ "$seen" = "returned 1, stored 0" ]
