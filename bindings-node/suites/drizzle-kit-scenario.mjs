// Run by drizzle-kit.mjs, with mocha, where drizzle-kit is installed.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { open } from "quorumlite";
import { drizzle, migrate } from "quorumlite/drizzle";

const CONFIG = { migrationsFolder: "migrations" };
const ROWS = "INSERT INTO person VALUES (1, 'ann'); INSERT INTO post VALUES (1, 1)";

/** To change whether a column may be NULL, drizzle-kit rebuilds its table. */
function schema(name) {
  writeFileSync(
    "schema.ts",
    `import { integer, sqliteTable, text } from "drizzle-orm/sqlite-core";
     export const person = sqliteTable("person", { id: integer().primaryKey(), name: ${name} });
     export const post = sqliteTable("post", {
       id: integer().primaryKey(),
       author: integer().references(() => person.id, { onDelete: "cascade" }),
     });`,
  );
}

function node(...args) {
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  assert.equal(status, 0, stdout + stderr);
}

const kit = (command) => node("node_modules/drizzle-kit/bin.cjs", command);

beforeEach(() => {
  for (const path of ["data", "migrations"]) rmSync(path, { recursive: true, force: true });
  const config = { dialect: "sqlite", schema: "schema.ts", out: "migrations" };
  writeFileSync("drizzle.config.json", JSON.stringify(config));
});

it("migrate rebuilds a table, and keeps the rows that refer to it", async () => {
  const opened = await open("data", { timeoutMs: 60_000 });
  const apply = () => migrate(drizzle(opened), CONFIG);
  schema("text()");
  kit("generate");
  await apply();
  await opened.executeScript(ROWS);
  schema("text().notNull()");
  kit("generate");
  await apply();
  await apply();
  assert.equal((await opened.query("PRAGMA table_info(person)"))[1].notnull, 1);
  assert.deepEqual([...(await opened.query("SELECT * FROM post"))], [{ id: 1, author: 1 }]);
  await opened.close();
});

it("the types follow the schema", () => {
  schema("text().notNull()");
  writeFileSync(
    "types.ts",
    `import { open } from "quorumlite";
     import { drizzle, migrate } from "quorumlite/drizzle";
     import * as schema from "./schema.js";
     const db = drizzle(await open("d"), { schema, session: { consistency: "linearizable" } });
     await migrate(db, { migrationsFolder: "m" });
     const [done, people] = await db.batch([db.delete(schema.post), db.query.person.findMany()]);
     export const right: [number, string] = [done.rowsAffected, people[0].name];
     // @ts-expect-error a name is a text
     export const wrong: number = await db.transaction(async (tx) => (await tx.select().from(schema.person))[0].name);`,
  );
  node(
    process.env.TSC,
    "--strict",
    "--noEmit",
    "--skipLibCheck",
    "--module",
    "nodenext",
    "types.ts",
  );
});
