// A web server with a full replica in each process. Start it in three terminals:
//
//   npm install
//   node server.mjs 1        # and 2, and 3
//   curl localhost:3001/notes --json '{"text": "hello"}'
//   curl localhost:3002/notes
//
// Kill any one and the other two continue. Restart it and it catches up.

import Fastify from "fastify";
import { QuorumliteError, open, sql } from "quorumlite";

const i = Number(process.argv[2]);
const {
  PEERS = "127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003",
  SECRET,
  DATA = "data",
  PORT = 3000 + i,
} = process.env;
const peers = PEERS.split(",");

const node = await open(`${DATA}/n${i}`, {
  nodeId: `n${i}`,
  listen: peers[i - 1],
  peers,
  secret: SECRET,
});
await node.execute("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT NOT NULL)");

const app = Fastify();
app.addHook("onClose", () => node.close());

const body = { type: "object", required: ["text"], properties: { text: { type: "string" } } };
app.post("/notes", { schema: { body } }, async (request, reply) => {
  const insert = sql`INSERT INTO note(text) VALUES (${request.body.text}) RETURNING *`;
  // A client can retry with the same key on any server; the note is written once.
  const key = request.headers["idempotency-key"];
  const { rows } = await node.execute(insert, null, { key, timeoutMs: 5000 });
  return reply.code(201).send(rows[0]);
});

app.get("/notes", () =>
  node.query("SELECT * FROM note ORDER BY id DESC LIMIT 100"),
);

app.setErrorHandler((error, _request, reply) => {
  const later = error instanceof QuorumliteError && (error.retryable || error.kind === "Timeout");
  return later ? reply.code(503).send({ code: error.code }) : reply.send(error);
});

// A closing leader transfers leadership first.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => app.close());
console.log(await app.listen({ host: "127.0.0.1", port: Number(PORT) }));
