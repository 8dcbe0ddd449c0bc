// quorumlite/drizzle on a cluster. make node-suites runs this file on Drizzle 1.0 too, and Drizzle's own tests.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { eq, sql } from "drizzle-orm";
import { integer, sqliteTable, text } from "drizzle-orm/sqlite-core";
import { npmVersion } from "drizzle-orm/version";
import { drizzle, migrate, watch } from "quorumlite/drizzle";
import { cluster, directory, standalone } from "./support.mjs";

const person = sqliteTable("person", { id: integer().primaryKey(), name: text() });
const post = sqliteTable("post", { id: integer().primaryKey(), author: integer() });

const TABLES = `
  CREATE TABLE person(id integer PRIMARY KEY, name text);
  CREATE TABLE post(id integer PRIMARY KEY, author integer REFERENCES person ON DELETE CASCADE);
  INSERT INTO person VALUES (1, 'ann'); INSERT INTO post VALUES (7, 1);`;
const REBUILD = `
  PRAGMA foreign_keys=OFF;--> statement-breakpoint
  CREATE TABLE __new_person(id integer PRIMARY KEY, name text NOT NULL);--> statement-breakpoint
  INSERT INTO __new_person SELECT * FROM person;--> statement-breakpoint
  DROP TABLE person;--> statement-breakpoint
  ALTER TABLE __new_person RENAME TO person;--> statement-breakpoint
  PRAGMA foreign_keys=ON;--> statement-breakpoint`;

/** A folder as drizzle-kit writes it. */
function migrations(t, ...texts) {
  const migrationsFolder = directory(t);
  if (!npmVersion.startsWith("0.")) {
    texts.forEach((text, i) => {
      const folder = join(migrationsFolder, `1970010100000${i + 1}_step`);
      mkdirSync(folder);
      writeFileSync(join(folder, "migration.sql"), text);
    });
    return { migrationsFolder };
  }
  const entries = texts.map((text, i) => {
    writeFileSync(join(migrationsFolder, `${i}.sql`), text);
    return { tag: String(i), when: 1000 * (i + 1), breakpoints: true };
  });
  mkdirSync(join(migrationsFolder, "meta"));
  writeFileSync(join(migrationsFolder, "meta", "_journal.json"), JSON.stringify({ entries }));
  return { migrationsFolder };
}

async function database(t) {
  const node = await standalone(t);
  await node.executeScript(TABLES);
  return drizzle(node);
}

test("members migrate concurrently, and a table rebuild keeps child rows", async (t) => {
  const all = [...(await cluster(t)).values()].map((node) => drizzle(node));
  const config = migrations(t, TABLES, "-- nothing yet", REBUILD);
  await Promise.all(all.map((db) => migrate(db, config)));
  for (const db of all) {
    assert.deepEqual(await db.select().from(post), [{ id: 7, author: 1 }]);
    assert.deepEqual(await db.values(sql`SELECT created_at FROM __drizzle_migrations`), [
      [1000],
      [2000],
      [3000],
    ]);
  }
});

test("a migration that fails or violates a foreign key is not applied", async (t) => {
  const db = drizzle(await standalone(t));
  await migrate(db, migrations(t, TABLES));
  await assert.rejects(migrate(db, migrations(t, TABLES, "DELETE FROM person")), /rows of post/);
  await assert.rejects(
    migrate(db, migrations(t, TABLES, "DELETE FROM post", "nonsense")),
    /syntax/,
  );
  assert.deepEqual([await db.$count(person), await db.$count(post)], [1, 1]);
});

test("a batch is atomic and preserves duplicate column names", async (t) => {
  const db = await database(t);
  const add = (id) => db.insert(person).values({ id });
  await assert.rejects(db.batch([add(2), add(1)]), { code: "SQLITE_CONSTRAINT_PRIMARYKEY" });
  const joined = db.select().from(person).innerJoin(post, eq(post.author, person.id));
  const [added, rows, none] = await db.batch([add(2), joined, db.get(sql`SELECT 1 WHERE 0`)]);
  assert.deepEqual([added.rowsAffected, added.lastInsertRowid, none], [1, 2n, undefined]);
  assert.deepEqual(rows, [{ person: { id: 1, name: "ann" }, post: { id: 7, author: 1 } }]);
  assert.deepEqual(await joined, rows);
});

test("columns are converted, and raw SQL returns objects", async (t) => {
  const db = await database(t);
  const typed = sqliteTable("person", {
    id: integer({ mode: "timestamp" }),
    name: text({ mode: "json" }),
  });
  const row = { id: new Date(5000), name: { a: [1] } };
  assert.deepEqual(await db.transaction((tx) => tx.insert(typed).values(row).returning()), [row]);
  const raw = sql`SELECT id FROM post`;
  const expected = [[{ id: 7 }], { id: 7 }];
  assert.deepEqual([await db.all(raw), await db.transaction((tx) => tx.get(raw))], expected);
  assert.deepEqual(await db.batch([db.all(raw), db.get(raw)]), expected);
});

test("sibling nested transactions roll back independently", async (t) => {
  const db = await database(t);
  await db.transaction((tx) =>
    Promise.allSettled(
      [2, 3, 4].map((id) =>
        tx.transaction(async (inner) => {
          await inner.insert(person).values({ id });
          if (id === 3) inner.rollback();
        }),
      ),
    ),
  );
  assert.deepEqual(await db.values(sql`SELECT id FROM person`), [[1], [2], [4]]);
});

test("a transaction is begun by transaction(), and takes no statement afterwards", async (t) => {
  const db = await database(t);
  const because = (pattern) => (e) => pattern.test(e.cause.message);
  await assert.rejects(db.run(sql`BEGIN`), because(/transaction\(\)/));
  const kept = await db.transaction(async (tx) => tx);
  // The next transaction has the same session.
  await db.transaction(() => assert.rejects(kept.delete(post), because(/transaction has ended/)));
  assert.equal(await db.$count(post), 1);
});

test("a temporary table outlives its statement, and concurrent ones find it", async (t) => {
  const db = await database(t);
  await Promise.all([db.delete(post).where(eq(post.id, 0)), db.$count(post)]);
  await db.run(sql`CREATE TEMP TABLE post(id, author)`);
  assert.deepEqual(await Promise.all([db.$count(post), db.$count(post)]), [0, 0]);
  await db.run(sql`DROP TABLE temp.post`);
  assert.equal(await db.transaction(() => db.$count(post)), 1);
});

test("update and delete take a limit", async (t) => {
  const node = await standalone(t);
  await node.executeScript(`${TABLES} INSERT INTO person VALUES (2, 'bob'), (3, 'eve');`);
  const db = drizzle(node);
  await db.update(person).set({ name: null }).orderBy(person.name).limit(2);
  const deleted = await db
    .delete(person)
    .where(sql`name IS NULL`)
    .orderBy(person.id)
    .limit(1)
    .returning();
  assert.deepEqual(deleted, [{ id: 1, name: null }]);
  assert.equal(await node.queryValue("SELECT count(*) FROM person"), 2);
});

test("a live query yields what the query object would return", async (t) => {
  const node = await standalone(t);
  await node.executeScript(TABLES);
  const flags = sqliteTable("post", {
    id: integer(),
    hasAuthor: integer("author", { mode: "boolean" }),
  });
  const db = drizzle(node);
  const live = await watch(db.select().from(flags).innerJoin(person, eq(person.id, 1)));
  const result = (name) => [{ post: { id: 7, hasAuthor: true }, person: { id: 1, name } }];
  assert.deepEqual(await live.next(), result("ann"));
  assert.equal(await live.next({ timeoutMs: 0 }), null);
  await db.update(person).set({ name: "anne" });
  assert.deepEqual(await live.next(), result("anne"));
  await live.close();
  await assert.rejects(watch(db.delete(person)));
  assert.equal(await node.queryValue("SELECT count(*) FROM person"), 1);
});

test("a write through db inside its transaction fails at once", async (t) => {
  const node = await standalone(t);
  await node.executeScript(TABLES);
  const db = drizzle(node);
  const insert = () => db.insert(person).values({ name: "bob" });
  const isDeadlock = (error) => (error.cause ?? error).code === "CONFIG_DEADLOCK";
  let later;
  await db.transaction(async (tx) => {
    await assert.rejects(async () => insert(), isDeadlock);
    await assert.rejects(db.batch([insert()]), isDeadlock);
    await assert.rejects(db.transaction(insert), isDeadlock);
    await assert.rejects(node.execute("DELETE FROM person"), isDeadlock);
    assert.equal((await db.select().from(person)).length, 1);
    await tx.insert(person).values({ name: "eve" });
    later = AsyncResource.bind(() => insert().execute());
  });
  // The next transaction gets the same connection, and is not the one that has started `later`.
  let inserted;
  await db.transaction(async () => void (inserted = later()));
  await inserted;
  await node.transaction(async (tx) => {
    await tx.execute("DELETE FROM person WHERE name = 'ann'");
    await assert.rejects(async () => insert(), isDeadlock);
  });
  assert.equal(await node.queryValue("SELECT group_concat(name) FROM person"), "eve,bob");
});
