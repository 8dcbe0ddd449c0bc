// The option `http`. The API itself is tested in Rust.

import assert from "node:assert/strict";
import { test } from "node:test";
import { standalone } from "./support.mjs";

test("a node serves HTTP until it is closed", async (t) => {
  const node = await standalone(t, { http: "127.0.0.1:0" });
  await node.execute("CREATE TABLE t AS SELECT 7 AS a");
  const url = `${node.status().httpUrl}/db/query?q=SELECT+a+FROM+t`;
  const { results } = await (await fetch(url)).json();
  assert.deepEqual(results[0].values, [[7]]);
  await node.close();
  await assert.rejects(fetch(url));
});
