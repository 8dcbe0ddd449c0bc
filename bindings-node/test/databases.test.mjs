import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Kysely, sql } from "kysely";
import { open } from "quorumlite";
import { drizzle } from "quorumlite/drizzle";
import { QuorumliteDialect } from "quorumlite/kysely";
import { PrismaQuorumlite } from "quorumlite/prisma";
import { DatabaseSync } from "quorumlite/sqlite";
import { directory, standalone } from "./support.mjs";

test("databases are created, migrated, named in tokens and dropped", async (t) => {
  const migrations = mkdtempSync(join(tmpdir(), "migrations-"));
  const node = await open(join(migrations, ".node"), {
    listen: "127.0.0.1:0",
    secret: "a secret for tests",
  });
  t.after(() => node.close().then(() => rmSync(migrations, { recursive: true })));
  writeFileSync(join(migrations, "1_t.sql"), "CREATE TABLE t(a)");
  const ann = await node.createDatabase("users/ann", { migrations });
  await node.createDatabase("users/bob");
  await ann.execute("INSERT INTO t VALUES (1)");
  assert.deepEqual([ann.name, ann.node === node, "close" in ann], ["users/ann", true, false]);

  /** @type {number[]} */
  const done = [];
  const migrated = await node.migrateDatabases("users/*", migrations, {
    progress: (now) => done.push(now.done),
  });
  assert.deepEqual([migrated, done], [1, [1, 2]]);
  assert.equal((await (await node.database("users/ann")).query("SELECT * FROM t")).length, 1);
  assert.equal((await (await node.database("users/bob")).query("SELECT * FROM t")).length, 0);

  await node.issueToken("phone", { databases: ["users/ann"] });
  assert.deepEqual((await node.tokens())[0]?.databases, ["users/ann"]);
  await node.dropDatabase("users/bob");
  assert.deepEqual(await node.databases(), ["main", "users/ann"]);
  await assert.rejects(node.database("users/bob"), { code: "CONFIG_DATABASE_UNKNOWN" });
});

const NOTES = { version: 1, name: "notes", sql: "CREATE TABLE note(text)" };

test("every adapter takes a database, and leaves its node open", async (t) => {
  const node = await standalone(t);
  const ann = await node.createDatabase("ann", { migrations: [NOTES] });
  const insert = "INSERT INTO note VALUES (1)";

  await drizzle(ann).run(insert);
  const kysely = new Kysely({ dialect: new QuorumliteDialect({ node: ann }) });
  await sql.raw(insert).execute(kysely);
  await kysely.destroy();
  const prisma = await new PrismaQuorumlite({ database: ann }).connect();
  await prisma.executeRaw({ sql: insert, args: [], argTypes: [] });
  await prisma.dispose();
  await (await new PrismaQuorumlite({ database: node }).connect()).dispose();

  assert.equal(await ann.queryValue("SELECT count(*) FROM note"), 3);
});

test("a handle in the place of options is refused", async (t) => {
  const node = await standalone(t);
  const ann = await node.createDatabase("ann");
  const dir = join(directory(t), "other");
  for (const handle of [ann, node, node.database("ann"), new Map([["database", "ann"]])]) {
    assert.throws(() => new PrismaQuorumlite({ dir, node: handle }), TypeError);
    assert.throws(() => new PrismaQuorumlite({ dir, session: handle }), TypeError);
    assert.throws(() => new DatabaseSync(dir, { node: handle }), TypeError);
    assert.throws(() => new DatabaseSync(dir, handle), TypeError);
    assert.throws(() => drizzle(node, handle), TypeError);
    await assert.rejects(open(dir, handle), TypeError);
    await assert.rejects(node.execute("SELECT 1", null, handle), TypeError);
  }
  assert.throws(() => new PrismaQuorumlite({ dir, node: ann }), /as 'database'/);
  assert.throws(() => drizzle(node, { client: ann }), TypeError);
  assert.equal(existsSync(dir), false);
});

test("a failing function stops only its own tenant", async (t) => {
  const node = await standalone(t);
  const names = ["users/ann", "users/bob", "users/eve"];
  const tenants = await Promise.all(
    names.map((name) => node.createDatabase(name, { migrations: [NOTES] })),
  );
  const cause = new Error("no such plan");
  const run = async (tx) => {
    await tx.executeMany("INSERT INTO note VALUES (?)", [[tx.database]]);
    if ((await tx.queryValue("SELECT text FROM note")) === "users/bob") throw cause;
  };
  await assert.rejects(
    node.migrateDatabases("users/*", [NOTES, { version: 2, name: "fill", run }]),
    {
      message: /users\/bob.*no such plan.*1 of 3/,
      cause,
    },
  );
  const notes = await Promise.all(
    tenants.map((tenant) => tenant.queryValue("SELECT text FROM note")),
  );
  assert.deepEqual(notes, ["users/ann", null, "users/eve"]);
});

test("an adapter refuses the name of a database beside a node", async (t) => {
  const node = await standalone(t);
  const options = /** @type {object} */ ({ database: "ann" });
  assert.throws(() => new QuorumliteDialect({ node, ...options }), /no option 'database'/);
  assert.throws(() => drizzle(node, options), /no option 'database'/);
});
