// A notes server for pm2's cluster mode: see ecosystem.config.cjs.

import cluster from "node:cluster";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { open } from "quorumlite";

const node = await open("data");
await node.execute("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT NOT NULL)");

async function handle(request) {
  if (request.method !== "POST") {
    return node.query("SELECT * FROM note");
  }
  const note = await text(request);
  const { rows } = await node.execute("INSERT INTO note(text) VALUES (?) RETURNING id", [note]);
  return { ...rows[0], worker: process.pid };
}

const server = createServer(async (request, response) => {
  try {
    response.end(JSON.stringify(await handle(request)));
  } catch (error) {
    console.error(error);
    response.writeHead(500).end();
  }
});
server.listen(Number(process.env.PORT ?? 3000), "127.0.0.1", () => process.send?.("ready"));

// pm2 stops a worker with SIGINT. Without a handler, the process would end at once.
process.once("SIGINT", () => {
  server.close(async () => {
    await node.close();
    if (!cluster.worker) process.exit();
    // Disconnecting lets pm2 give its remaining connections to the other workers.
    cluster.worker.disconnect().once("disconnect", () => process.exit());
  });
});
