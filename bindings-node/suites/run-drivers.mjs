// The real SQLite drivers under `quorumlite run`, each alone and then all in one process.

import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { project, write } from "./support.mjs";

const PROGRAM = `
  import assert from "node:assert/strict";
  import { readFileSync } from "node:fs";
  import { promisify } from "node:util";

  const FILE = "data/app.db";
  const prepared = (db) => ({ exec: (sql) => db.exec(sql), all: (sql) => db.prepare(sql).all() });
  const DRIVERS = {
    "node:sqlite": ({ DatabaseSync }) => prepared(new DatabaseSync(FILE)),
    "better-sqlite3": ({ default: Database }) => prepared(new Database(FILE)),
    libsql: ({ default: Database }) => prepared(new Database(FILE)),
    sqlite3({ default: { Database } }) {
      const db = new Database(FILE);
      return { exec: promisify(db.exec.bind(db)), all: promisify(db.all.bind(db)) };
    },
    "@libsql/client"({ createClient }) {
      const db = createClient({ url: "file:" + FILE });
      return { exec: (sql) => db.executeMultiple(sql), all: async (sql) => (await db.execute(sql)).rows };
    },
  };

  const connections = [];
  for (const name of process.argv.slice(2)) {
    const db = DRIVERS[name](await import(name));
    await db.exec(\`
      CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, at DEFAULT (datetime('now', 'localtime')));
      INSERT INTO t(id) VALUES (NULL), (NULL);
      CREATE TEMP TABLE doomed AS SELECT max(id) FROM t;
      DELETE FROM t WHERE id IN temp.doomed\`);
    connections.push(db);
    for (const other of connections) {
      assert.equal((await other.all("SELECT id FROM t")).length, connections.length);
    }
    // Only with the VFS is the file in WAL mode although nobody has asked for that.
    assert.equal((await db.all("PRAGMA journal_mode"))[0].journal_mode, "delete");
    assert.equal(readFileSync(FILE)[18], 2);
  }
`;

export default function () {
  const packages = {
    "better-sqlite3": "13",
    sqlite3: "6",
    libsql: "0.5",
    "@libsql/client": "0.18",
  };
  const dir = project("run-drivers", packages);
  if (!existsSync(join(dir, "node_modules", "sqlite3", "build", "Release"))) {
    execFileSync("npm", ["rebuild", "sqlite3"], { cwd: dir, stdio: "inherit" });
  }
  write(join(dir, "program.mjs"), PROGRAM);
  const drivers = ["node:sqlite", ...Object.keys(packages)];
  const run = ["node_modules/quorumlite/dist/cli.js", "run", "--database", "data/", "--"];
  return [...drivers.map((name) => [name]), drivers].map((names) => {
    rmSync(join(dir, "data"), { recursive: true, force: true });
    mkdirSync(join(dir, "data"));
    const args = [...run, process.execPath, "program.mjs", ...names];
    const { status, stderr } = spawnSync(process.execPath, args, { cwd: dir, encoding: "utf8" });
    const error = status === 0 ? undefined : stderr.replaceAll("\n", " ");
    return { title: names.join(", "), error };
  });
}
