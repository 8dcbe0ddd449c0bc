#!/bin/sh
# In PHP 8.2, PDO's fetchAll and SQLite3's querySingle return the row of INSERT ... RETURNING although its
# commit fails, here for a deferred foreign key. Neither throws, although exceptions are enabled.
# Output seen with Debian 12's PHP 8.2.37: "fetchAll returned 1, stored 0; querySingle returned 1, stored 0".
set -eu
dpkg -s php8.2-cli php8.2-sqlite3 >/dev/null 2>&1 ||
    { apt-get update -qq && apt-get install -y -qq php8.2-cli php8.2-sqlite3; }
seen=$(php8.2 <<'END'
<?php
$setup = "PRAGMA foreign_keys = ON;
    CREATE TABLE t(id INTEGER PRIMARY KEY, parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)";
$insert = "INSERT INTO t VALUES (1, 2) RETURNING id";
$count = "SELECT count(*) FROM t";

$pdo = new PDO("sqlite::memory:", options: [PDO::ATTR_ERRMODE => PDO::ERRMODE_EXCEPTION]);
$pdo->exec($setup);
echo "fetchAll returned ", $pdo->query($insert)->fetchAll()[0][0];
echo ", stored ", $pdo->query($count)->fetchColumn();

$db = new SQLite3(":memory:");
$db->enableExceptions(true);
$db->exec($setup);
echo "; querySingle returned ", $db->querySingle($insert), ", stored ", $db->querySingle($count);
END
)
echo "$seen"
[ "$seen" = "fetchAll returned 1, stored 0; querySingle returned 1, stored 0" ]
