import { open } from "quorumlite";

/** Keeps a promise until it fails. It is global, because `next dev` reloads modules after each change. */
function cached(name, create) {
  return (globalThis[name] ??= create().catch((error) => {
    globalThis[name] = undefined;
    throw error;
  }));
}

/** Opens the node. Only its first start needs the other servers. */
export function startNode() {
  return cached("quorumliteNode", () =>
    open(process.env.DB_DIR ?? "data", {
      listen: process.env.DB_LISTEN,
      peers: process.env.DB_PEERS?.split(","),
      secret: process.env.DB_SECRET,
    }),
  );
}

/** Returns the node once the table exists, which needs a majority. */
export function database() {
  return cached("quorumliteDatabase", async () => {
    const node = await startNode();
    await node.execute("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT NOT NULL)");
    return node;
  });
}
