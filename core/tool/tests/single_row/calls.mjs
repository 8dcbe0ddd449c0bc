// Usage: calls.mjs DRIVER SQL. test_single_row.py describes the output.

import process from "node:process";
import { promisify } from "node:util";

const [name, sql] = process.argv.slice(2);
const driver = await import(name);
const SETUP = "PRAGMA foreign_keys = ON";
// The result of a call that returns no row.
const NO_ERROR = { v: 7 };

async function connect() {
  if (name === "@libsql/client") {
    const client = driver.createClient({ url: "file:app.db" });
    await client.execute(SETUP);
    return { execute: async () => (await client.execute(sql)).rows[0] };
  }
  if (name === "sqlite3") {
    const db = new driver.default.Database("app.db");
    const call = (method, text) => promisify(db[method]).call(db, text);
    await call("exec", SETUP);
    return {
      all: async () => (await call("all", sql))[0],
      get: () => call("get", sql),
      run: () => call("run", sql).then(() => NO_ERROR),
      "statement's get": async () => {
        const statement = db.prepare(sql);
        const row = await promisify(statement.get).call(statement);
        await promisify(statement.finalize).call(statement);
        return row;
      },
    };
  }
  const Database = driver.DatabaseSync ?? driver.default;
  const db = new Database("app.db");
  db.exec(SETUP);
  const calls = {
    all: () => db.prepare(sql).all()[0],
    get: () => db.prepare(sql).get(),
  };
  if (db.createTagStore) {
    const template = Object.assign([sql], { raw: [sql] });
    calls["tag store's get"] = () => db.createTagStore().get(template);
  }
  // This is last, because some drivers leave the statement unfinished.
  calls.run = () => db.prepare(sql).run() && NO_ERROR;
  return calls;
}

for (const [call, run] of Object.entries(await connect())) {
  try {
    console.log(`${call}: ${(await run()).v}`);
  } catch (error) {
    console.log(`${call}: ${error.message}`);
  }
}
