// Type tests for feeds: compiled with tsc --strict, never run.

import { type FeedInfo, open } from "quorumlite";

const node = await open("d");
await node.createFeed("f", { tables: ["t"] as const, snapshot: true });
// @ts-expect-error no such format
await node.createFeed("g", { webhook: { url: "https://example.com", format: "xml" } });
(await node.feeds()) satisfies FeedInfo[];

await using feed = await node.feed<{ id: number }>("f");
for await (const { position, changes } of feed) {
  for (const change of changes) {
    if (change.op === "insert") change.after.id satisfies number;
    if (change.op === "schema") change.sql satisfies string;
    // @ts-expect-error a deleted row has no new values
    if (change.op === "delete") change.after.id;
  }
  await node.executeBatch([feed.ackStatement(position)]);
}
