import { open } from "quorumlite";

async function connect() {
  const node = await open(process.env.DB_DIR ?? "data", {
    listen: process.env.DB_LISTEN,
    peers: process.env.DB_PEERS?.split(","),
    secret: process.env.DB_SECRET,
  });
  await node.execute("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT NOT NULL)");
  return node;
}

/** The handle is global, because `next dev` reloads modules after each change. */
export function database() {
  return (globalThis.quorumlite ??= connect().catch((error) => {
    globalThis.quorumlite = undefined;
    throw error;
  }));
}
