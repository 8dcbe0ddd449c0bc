#!/bin/sh
# In sqlite-jdbc 3.55.0.0, closing the result of INSERT ... RETURNING after its only row throws nothing, although
# the commit fails, here for a deferred foreign key. Output seen with Java 17: "returned 1, stored 0".
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
mvn --quiet --batch-mode dependency:copy -Dartifact=org.xerial:sqlite-jdbc:3.55.0.0 -DoutputDirectory=.
cat >Main.java <<'END'
class Main {
    public static void main(String[] arguments) throws Exception {
        var db = java.sql.DriverManager.getConnection("jdbc:sqlite::memory:?foreign_keys=true");
        db.createStatement().execute(
                "CREATE TABLE t(id INTEGER PRIMARY KEY, parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)");
        try (var insert = db.prepareStatement("INSERT INTO t VALUES (1, 2) RETURNING id");
                var rows = insert.executeQuery()) {
            rows.next();
            System.out.print("returned " + rows.getInt(1));
        }
        var count = db.createStatement().executeQuery("SELECT count(*) FROM t");
        System.out.println(", stored " + count.getInt(1));
    }
}
END
seen=$(java -cp sqlite-jdbc-3.55.0.0.jar Main.java)
echo "$seen"
[ "$seen" = "returned 1, stored 0" ]
