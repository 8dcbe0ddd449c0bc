// The features through better-sqlite3, on a plain file or on a node.

import { BODY, FEW_NOTES, NOTES, SCRIPT, SQL, authorOf, sumOfIds, wordOf } from "./workload.mjs";

export function driverFeatures(db) {
  db.pragma("journal_mode = WAL");
  db.pragma("synchronous = FULL");
  const [point, first, join, scan, rows, stream, search, insert] = [
    SQL.point_read,
    SQL.first_row,
    SQL.join,
    SQL.scan,
    SQL.rows,
    SQL.stream,
    SQL.text_search,
    SQL.insert,
  ].map((sql) => db.prepare(sql));
  const totalChanges = db.prepare("SELECT total_changes()").pluck();

  const read = (key) => sumOfIds(point.all(key));
  const insertAll = db.transaction((notes) => {
    let changed = 0;
    for (const note of notes) changed += insert.run(note).changes;
    return changed;
  });
  const runScript = db.transaction(() => db.exec(SCRIPT));
  return {
    point_read: read,
    first_row: (key) => first.get(key).id,
    join: (key) => join.all(authorOf(key)).length,
    scan: () => Object.values(scan.get())[1],
    rows: () => sumOfIds(rows.all()),
    stream: () => sumOfIds(stream.iterate()),
    text_search: (key) => search.all(wordOf(key)).length,
    read_transaction: db.transaction((key) => read(key) + read(key) + read(key)),
    write: (key) => insert.run(key, BODY).changes,
    transaction: db.transaction((key) => read(key) + insert.run(key, BODY).changes).immediate,
    inserts: () => insertAll(FEW_NOTES),
    execute_many: () => insertAll(NOTES),
    script() {
      const before = totalChanges.get();
      runScript();
      return totalChanges.get() - before;
    },
  };
}
