// drizzle-kit creates a schema, three processes write, and a migration then rebuilds the parent table.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { count, eq, sum } from "drizzle-orm";
import { drizzle } from "drizzle-orm/better-sqlite3";
import { concurrently, range, result, run, runWorkers, worker } from "./_support.mjs";

function writeSchema(nameColumn) {
  writeFileSync(
    "schema.mjs",
    `import { integer, sqliteTable, text } from "drizzle-orm/sqlite-core";
     export const person = sqliteTable("person", { id: integer().primaryKey(), name: ${nameColumn}, posts: integer() });
     export const post = sqliteTable("post", {
       id: integer().primaryKey(),
       author: integer().references(() => person.id, { onDelete: "cascade" }),
       words: integer(),
     });`,
  );
}

if (!worker) {
  const config = {
    dialect: "sqlite",
    schema: "schema.mjs",
    out: "migrations",
    dbCredentials: { url: "app.db" },
  };
  writeFileSync("drizzle.config.js", `export default ${JSON.stringify(config)};`);
  writeSchema("text()");
  await run("drizzle-kit", "generate");
  await run("drizzle-kit", "migrate");
}
const { person, post } = await import(pathToFileURL("schema.mjs"));
const db = drizzle("app.db");

if (worker) {
  await concurrently(1, 300, (i) =>
    db.transaction(
      (tx) => {
        const author = eq(person.id, i % 5);
        const { id, posts } = tx.select().from(person).where(author).get();
        tx.update(person)
          .set({ posts: posts + 1 })
          .where(author)
          .run();
        tx.insert(post).values({ author: id, words: i }).run();
      },
      { behavior: "immediate" },
    ),
  );
} else {
  db.$client.pragma("journal_mode = WAL");
  await db.insert(person).values(range(5).map((id) => ({ id, name: `p${id}`, posts: 0 })));
  await runWorkers(3);
  // On SQLite, `drizzle-kit migrate` would delete the posts in this rebuild; `push` keeps them.
  writeSchema("text().notNull()");
  await run("drizzle-kit", "push", "--force");
  assert.throws(() => db.insert(person).values({ id: 9 }).run());
  const totals = await db
    .select({ name: person.name, posts: person.posts, found: count(), words: sum(post.words) })
    .from(person)
    .innerJoin(post, eq(post.author, person.id))
    .groupBy(person.id);
  assert.equal(totals.filter(({ posts, found }) => posts === found).length, 5);
  result(totals);
}
