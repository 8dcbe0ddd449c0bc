// The features through the package's own API. Its rows are objects, so `rows` covers `objects`.

import { BODY, FEW_NOTES, NOTES, SCRIPT, SQL, authorOf, sumOfIds, wordOf } from "./workload.mjs";

export function nativeFeatures(node) {
  return {
    point_read: async (key) => sumOfIds(await node.query(SQL.point_read, [key])),
    sync_read: (key) => sumOfIds(node.querySync(SQL.point_read, [key])),
    first_row: async (key) => (await node.queryOne(SQL.first_row, [key])).id,
    join: async (key) => (await node.query(SQL.join, [authorOf(key)])).length,
    scan: async () => Object.values(await node.queryOne(SQL.scan))[1],
    rows: async () => sumOfIds(await node.query(SQL.rows)),
    async stream() {
      let sum = 0;
      for await (const row of await node.queryStream(SQL.stream)) sum += row.id;
      return sum;
    },
    text_search: async (key) => (await node.query(SQL.text_search, [wordOf(key)])).length,
    read_transaction: (key) =>
      node.transaction(
        async (tx) => {
          let sum = 0;
          for (let i = 0; i < 3; i++) sum += sumOfIds(await tx.query(SQL.point_read, [key]));
          return sum;
        },
        { readOnly: true },
      ),
    write: async (key) => (await node.execute(SQL.insert, [key, BODY])).rowsAffected,
    transaction: (key) =>
      node.transaction(async (tx) => {
        const read = sumOfIds(await tx.query(SQL.point_read, [key]));
        return read + (await tx.execute(SQL.insert, [key, BODY])).rowsAffected;
      }),
    inserts: () =>
      node.transaction(async (tx) => {
        let changed = 0;
        for (const note of FEW_NOTES) changed += (await tx.execute(SQL.insert, note)).rowsAffected;
        return changed;
      }),
    execute_many: async () => (await node.executeMany(SQL.insert, NOTES)).rowsAffected,
    script: async () => (await node.executeScript(SCRIPT)).rowsAffected,
  };
}
