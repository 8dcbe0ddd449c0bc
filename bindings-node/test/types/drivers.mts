// The drivers for other libraries' users, compiled like api.mts.

import { Kysely } from "kysely";
import { open } from "quorumlite";
import Database, { type RunResult, SqliteError, type Statement } from "quorumlite/compat";
import { QuorumliteDialect } from "quorumlite/kysely";
import { DatabaseSync, type SQLOutputValue, backup } from "quorumlite/sqlite";
import sqlite3 from "quorumlite/sqlite3";

function is<T>(_: T): void {}

interface Person {
  id: number;
  name: string;
}

{
  using db = new Database("data/n1", { timeout: 100, node: { listen: "127.0.0.1:7001" } });
  is<Database>(db);
  is<Database.Database>(Database(await open("d")));
  const byId: Statement<[number], Person> = db.prepare<[number], Person>("SELECT …");
  is<Person | undefined>(byId.get(1));
  for (const person of byId.iterate(1)) is<Person>(person);
  // @ts-expect-error its parameter is a number
  byId.all("1");
  const insert: Database.Statement<Person> = db.prepare<Person>("INSERT …");
  is<RunResult>(insert.run({ id: 1, name: "ann" }));
  is<string>(db.transaction((n: number) => String(n)).immediate(1));
  db.aggregate("product", { start: 1, step: (all, n: number) => all * n });
  is<Buffer>(db.serialize());
  is<string>(new SqliteError("m", "c").code);
  is<Database.SqliteError>(new Database.SqliteError("m", "c"));
  class Mine extends Database {}
  is<boolean>(new Mine().open);
}

{
  using db = new DatabaseSync("data/n1", { readBigInts: true, node: { secret: "s" } });
  is<SQLOutputValue | undefined>(db.prepare("SELECT :a, ?").get({ a: 1 }, 2)?.["a"]);
  // @ts-expect-error not a value
  db.prepare("SELECT ?").get(Symbol());
  is<number>(db.createTagStore().all`SELECT ${1}`.length);
  is<number>(await backup(db, "copy.db"));
}

new Kysely<{ person: Person }>({ dialect: new QuorumliteDialect({ node: () => open("d") }) });

new sqlite3.Database("data", { node: { listen: "127.0.0.1:7001" } })
  .run("INSERT …", [1], function (error) {
    is<[Error | null, number]>([error, this.lastID]);
  })
  .all<Person>("SELECT …", { $id: 1 }, (_, rows) => is<Person[]>(rows));
