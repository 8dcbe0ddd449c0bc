#!/bin/sh
# In SQLite 3.55.0, adding the parent of a row that was stored without foreign keys can make the count
# of deferred violations negative. COMMIT then fails although no key is violated, and succeeds if
# the transaction also adds a violation.
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
python3 -m pip install --quiet --no-compile --target . apsw==3.55.0.0
python3 - <<'END'
import apsw


def commit(rows):
    db = apsw.Connection(":memory:")
    db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, up REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
    db.execute("INSERT INTO t VALUES (1, 3); PRAGMA foreign_keys = ON")
    db.execute(f"BEGIN; INSERT INTO t VALUES {rows}")
    violations = len(db.execute("PRAGMA foreign_key_check").fetchall())
    try:
        db.execute("COMMIT")
    except apsw.ConstraintError:
        return violations, "refused"
    return violations, "committed"


seen = [commit("(2, 3), (3, NULL)"), commit("(2, 3), (3, NULL), (9, 99)")]
print(seen)
assert seen == [(0, "refused"), (1, "committed")]
END
