// Our tests of `quorumlite/drizzle`, and its types, on Drizzle 1.0. The development dependency is 0.45.

import { spawnSync } from "node:child_process";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { TSC } from "../scripts/platform.mjs";
import { HERE, project, write } from "./support.mjs";

const TYPES = `
  import { defineRelations } from "drizzle-orm";
  import { integer, sqliteTable, text } from "drizzle-orm/sqlite-core";
  import { open } from "quorumlite";
  import { drizzle, migrate } from "quorumlite/drizzle";
  const person = sqliteTable("person", { id: integer().primaryKey(), name: text().notNull() });
  const db = drizzle(await open("d"), { relations: defineRelations({ person }) });
  await migrate(db, { migrationsFolder: "m" });
  const [done, people] = await db.batch([db.delete(person), db.query.person.findMany()]);
  export const right: [number, string] = [done.rowsAffected, people[0].name];
  // @ts-expect-error a name is a string
  export const wrong: number = await db.transaction(async (tx) => (await tx.query.person.findMany())[0].name);
`;

export default function () {
  const cwd = project("drizzle-1", { "drizzle-orm": "1.0.0-rc.6" }, { type: "module" });
  cpSync(join(HERE, "..", "test"), join(cwd, "test"), { recursive: true });
  write(join(cwd, "types.ts"), TYPES);
  const run = (title, ...args) => {
    const done = spawnSync(process.execPath, args, { cwd, encoding: "utf8" });
    return {
      title,
      error: done.status === 0 ? undefined : JSON.stringify(done.stdout + done.stderr),
    };
  };
  return [
    run("drizzle.test.mjs", "--test", "--test-reporter=dot", "test/drizzle.test.mjs"),
    run("types", TSC, "--strict", "--noEmit", "--skipLibCheck", "--module", "nodenext", "types.ts"),
  ];
}
