// Run by drizzle-kit.mjs, with mocha, where drizzle-kit is installed and better-sqlite3 is ours.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import * as theirs from "drizzle-orm/better-sqlite3";
import { migrate as theirMigrate } from "drizzle-orm/better-sqlite3/migrator";
import { open } from "quorumlite";
import Database from "quorumlite/compat";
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

function withDatabase(work) {
  const db = new Database("data");
  try {
    return work(db);
  } finally {
    db.close();
  }
}

/** Migrates to the first schema with `apply`, inserts rows, then migrates to the second. */
async function rebuild(apply) {
  schema("text()");
  kit("generate");
  await apply();
  withDatabase((db) => db.exec(ROWS));
  schema("text().notNull()");
  kit("generate");
  await apply();
  await apply();
  withDatabase((db) => {
    assert.equal(db.pragma("table_info(person)")[1].notnull, 1);
    assert.deepEqual(db.prepare("SELECT * FROM post").all(), [{ id: 1, author: 1 }]);
  });
}

beforeEach(() => {
  for (const path of ["data", "migrations"]) rmSync(path, { recursive: true, force: true });
  const config = { dialect: "sqlite", schema: "schema.ts", out: "migrations" };
  writeFileSync(
    "drizzle.config.json",
    JSON.stringify({ ...config, dbCredentials: { url: "data" } }),
  );
});

it("migrate of quorumlite/drizzle rebuilds a table, and keeps the rows that refer to it", () =>
  rebuild(async () => {
    const opened = await open("data", { timeoutMs: 60_000 });
    await migrate(drizzle(opened), CONFIG).finally(() => opened.close());
  }));

it("Drizzle's migrate on compat keeps child rows", () =>
  rebuild(() =>
    withDatabase((db) => {
      theirMigrate(theirs.drizzle(db), CONFIG);
    }),
  ));

it("drizzle-kit push keeps child rows", () => rebuild(() => kit("push")));

it("drizzle-kit push works while the application has the database open", () =>
  withDatabase((db) => {
    schema("text()");
    kit("push");
    db.exec(ROWS);
    assert.equal(db.prepare("SELECT name FROM person").pluck().get(), "ann");
  }));

it("drizzle-kit migrate keeps child rows", () => rebuild(() => kit("migrate")));

it("the types follow the schema", () => {
  schema("text().notNull()");
  writeFileSync(
    "types.ts",
    `import { open } from "quorumlite";
     import { drizzle, migrate } from "quorumlite/drizzle";
     import * as schema from "./schema.js";
     const db = drizzle(await open("d"), { schema, session: { consistency: "strong" } });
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
