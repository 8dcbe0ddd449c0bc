// A production build of the application in _next. Its build workers and its server open the database.
// packages: next@16.5.3 react@19.3.1 react-dom@19.3.1 better-sqlite3@13.2.0 node@26.15.1

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync } from "node:fs";
import { createInterface } from "node:readline";
import Database from "better-sqlite3";
import { concurrently, result, run } from "./_support.mjs";

const db = new Database("app.db");
db.pragma("journal_mode = WAL");
db.exec(`
  CREATE TABLE poll(id INTEGER PRIMARY KEY, question TEXT, votes INTEGER);
  CREATE TABLE vote(poll REFERENCES poll, voter INTEGER UNIQUE);
  INSERT INTO poll VALUES (0, 'Tea?', 0), (1, 'Coffee?', 0)`);
db.close();

Object.assign(process.env, { NEXT_TELEMETRY_DISABLED: "1", NO_COLOR: "1" });
cpSync(new URL("_next", import.meta.url), "app", { recursive: true });
await run("next", "build");
const server = spawn("next", ["start", "--hostname", "127.0.0.1", "--port", "0"], {
  stdio: ["ignore", "pipe", "inherit"],
});
let url;
for await (const line of createInterface(server.stdout)) {
  url ??= /http:\S+/.exec(line)?.[0];
  if (line.includes("Ready")) break;
}

const vote = async (voter) => {
  const body = JSON.stringify({ poll: voter % 2, voter });
  return (await fetch(`${url}/votes`, { method: "POST", body })).status;
};
await concurrently(8, 400, async (i) =>
  assert.deepEqual([await vote(i), await vote(i)], [201, 409]),
);
const page = await (await fetch(url)).text();
assert.match(page, /<li>Tea\?<\/li>/);
result(await (await fetch(`${url}/votes`)).json());
server.kill();
await once(server, "exit");
