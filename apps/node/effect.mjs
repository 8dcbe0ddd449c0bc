// Transfers between accounts from concurrent fibers, with migrations, savepoints and a backup.
// packages: @effect/sql-sqlite-node@4.2.2 effect@4.2.2 node@26.15.1

import { DatabaseSync } from "node:sqlite";
import { SqliteClient, SqliteMigrator } from "@effect/sql-sqlite-node";
import { Effect, ManagedRuntime } from "effect";
import { concurrently, range, result } from "./_support.mjs";

const runtime = ManagedRuntime.make(SqliteClient.layer({ filename: "app.db" }));
const run = (effect) => runtime.runPromise(effect);
const sql = await run(Effect.service(SqliteClient.SqliteClient));

const loader = SqliteMigrator.fromRecord({
  "1_account": sql`CREATE TABLE account(id INTEGER PRIMARY KEY, balance INTEGER CHECK (balance >= 0))`,
  "2_transfer": sql`CREATE TABLE transfer(id INTEGER PRIMARY KEY, source REFERENCES account, note TEXT)`,
});
const migrations = await run(SqliteMigrator.run({ loader }));
await run(sql`INSERT INTO account ${sql.insert(range(5).map((id) => ({ id, balance: 1e9 })))}`);

const transfer = Effect.fn(
  function* (id, amount) {
    const source = id % 5;
    yield* sql`INSERT INTO transfer VALUES (${id}, ${source}, ${id % 2 ? "rent" : undefined})`;
    const [{ balance }] = yield* sql`SELECT balance FROM account WHERE id = ${source}`;
    yield* sql`UPDATE account SET balance = ${balance - amount} WHERE id = ${source}`;
    yield* sql`UPDATE account SET balance = balance + ${amount} WHERE id = ${id % 3}`;
  },
  (effect) => sql.withTransaction(effect),
);

const overdrawThenTransfer = Effect.fn(function* (id) {
  const error = yield* Effect.flip(transfer(id, 1e12));
  yield* transfer(id, id);
  return error.reason._tag;
});
const errors = await concurrently(8, 800, (i) => run(sql.withTransaction(overdrawThenTransfer(i))));

await run(sql.backup("backup.db"));
result({
  migrations,
  errors: [...new Set(errors)],
  accounts: await run(sql`SELECT * FROM account`.values),
  backup: new DatabaseSync("backup.db").prepare("SELECT count(*), count(note) FROM transfer").get(),
});
await runtime.dispose();
