// The drivers for other libraries' users, compiled like api.mts.

import type * as sqlite from "node:sqlite";
import type Real from "better-sqlite3";
import { Kysely } from "kysely";
import { open } from "quorumlite";
import Database, { SqliteError } from "quorumlite/compat";
import { QuorumliteDialect } from "quorumlite/kysely";
import { DatabaseSync, backup } from "quorumlite/sqlite";

function is<T>(_: T): void {}

is<Real.Database>(new Database("data/n1", { timeout: 100, node: { listen: "127.0.0.1:7001" } }));
is<Database.Database>(Database(await open("d")));
is<string>(new SqliteError("m", "c").code);
// @ts-expect-error not an option of a node
new Database("d", { node: { lisen: "" } });
class Mine extends Database {}
is<boolean>(new Mine().open);

{
  using db = new DatabaseSync("data/n1", {
    readOnly: true,
    node: { secret: "a secret for tests" },
  });
  is<sqlite.DatabaseSync>(db);
  await backup(db, "copy.db");
}

new Kysely<{ person: { id: number } }>({
  dialect: new QuorumliteDialect({ node: () => open("d") }),
});
