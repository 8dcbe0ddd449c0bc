// Type tests for live queries: compiled with tsc --strict, never run.

import { type Rows, type Watch, open } from "quorumlite";

const node = await open("d");
const signal = AbortSignal.timeout(1);
await using watch = await node.watch<{ id: number }>("SELECT ? AS id", [1], { signal });
watch satisfies Watch<{ id: number }>;
for await (const rows of watch) rows satisfies Rows<{ id: number }>;
// @ts-expect-error null at the timeout
(await watch.next({ timeoutMs: 1 })).length;
// @ts-expect-error the signal is an option of watch
await watch.next({ signal });
