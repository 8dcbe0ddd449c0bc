import { open } from "quorumlite";

async function opened() {
  // For a cluster: open(dir, { listen, peers, secret }), with a directory and an address for each server.
  const node = await open(process.env.DATA ?? "data");
  await node.execute("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT NOT NULL)");
  return node;
}

/** The handle is global, because `next dev` reloads modules after each change. */
export function database() {
  return (globalThis.quorumlite ??= opened().catch((error) => {
    globalThis.quorumlite = undefined;
    throw error;
  }));
}
