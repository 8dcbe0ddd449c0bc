// The statements and values that the sides share, and the packages that they use.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

/** The package's own copies: its dialect must get the same Kysely as this code. */
export const load = createRequire(
  new URL("../../../../bindings-node/package.json", import.meta.url),
);

export const FOLDER = process.argv.at(-1);
export const { rows: ROWS, sql: SQL } = JSON.parse(readFileSync(join(FOLDER, "workload.json")));

export const BODY = "x".repeat(100);
export const NOTES = Array.from({ length: Math.min(ROWS, 10_000) }, (_, key) => [key, BODY]);
export const FEW_NOTES = NOTES.slice(0, 2000);
export const SCRIPT = NOTES.map(
  ([key]) => `INSERT INTO note(author, body) VALUES (${key}, '${BODY}');\n`,
).join("");

export const authorOf = (key) => (key % (ROWS / 10)) + 1;
export const wordOf = (key) => `w${key % 1000}`;

export function sumOfIds(rows) {
  let sum = 0;
  for (const row of rows) sum += row.id;
  return sum;
}

/** The features of a query builder, which are the same code with any dialect. */
export function builderFeatures(dialect) {
  const db = new (load("kysely").Kysely)({ dialect });
  return {
    async kysely_read(key) {
      const select = db.selectFrom("item").select(["id", "title", "price"]).where("id", "=", key);
      return sumOfIds(await select.execute());
    },
    kysely_inserts: () =>
      db.transaction().execute(async (tx) => {
        let changed = 0;
        for (const [author, body] of FEW_NOTES) {
          const [result] = await tx.insertInto("note").values({ author, body }).execute();
          changed += Number(result.numInsertedOrUpdatedRows);
        }
        return changed;
      }),
  };
}
