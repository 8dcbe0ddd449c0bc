// The example for Next.js, built and started as for production.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { open } from "quorumlite";
import { HERE, project, write } from "./support.mjs";

const NEXT = "node_modules/next/dist/bin/next";
/** A route that opens the database in each build process that loads it. */
const STATIC_ROUTE = `
  import { database } from "../database.js";
  const node = await database();
  export const dynamic = "force-static";
  export const GET = async () => Response.json(await node.query("SELECT * FROM built"));
`;

async function ask(server) {
  let url;
  for await (const line of createInterface(server.stdout)) {
    url ??= /http:\S+/.exec(line)?.[0];
    if (line.includes("Ready")) break;
  }
  assert.deepEqual(await (await fetch(`${url}/built`)).json(), [{ a: 7 }]);
  const posted = await fetch(`${url}/notes`, { method: "POST", body: '{ "text": "a" }' });
  assert.equal(posted.status, 201);
  assert.deepEqual(await (await fetch(`${url}/notes`)).json(), [{ id: 1, text: "a" }]);
}

export default async function () {
  const cwd = project("next", { next: "16", react: "19", "react-dom": "19" });
  cpSync(join(HERE, "..", "..", "examples", "node", "next"), cwd, { recursive: true });
  // Its bundler follows no link out of the project.
  const library = join(cwd, "node_modules", "quorumlite", "native");
  rmSync(library);
  cpSync(join(HERE, "..", "native"), library, { recursive: true });
  rmSync(join(cwd, "data"), { recursive: true, force: true });
  const env = { ...process.env, NEXT_TELEMETRY_DISABLED: "1", NO_COLOR: "1" };
  write(join(cwd, "app", "built", "route.js"), STATIC_ROUTE);
  const running = await open(join(cwd, "data"));
  try {
    await running.execute("CREATE TABLE built AS SELECT 7 AS a");
    execFileSync(process.execPath, [NEXT, "build"], { cwd, env });
  } finally {
    await running.close();
  }
  const args = [NEXT, "start", "--hostname", "127.0.0.1", "--port", "0"];
  const server = spawn(process.execPath, args, { cwd, env, stdio: ["ignore", "pipe", "inherit"] });
  const ended = once(server, "exit");
  const error = await ask(server).catch(String);
  server.kill("SIGKILL");
  await ended;
  return [{ title: "route handlers write and read", error }];
}
