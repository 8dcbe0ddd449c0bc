// quorumlite/testing, and what an application gets on a member without choosing any option.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TestCluster } from "quorumlite/testing";
import { HANG } from "./support.mjs";

test("transactions wait for each other, and a restarted node reads their writes", async (t) => {
  const cluster = await TestCluster.start({ timeoutMs: HANG });
  t.after(() => cluster.close());
  const old = await cluster.leader();
  await cluster.nodes[old].execute("CREATE TABLE t(previous)");
  await cluster.stop(old);

  const node = cluster.nodes[await cluster.leader()];
  const append = async (tx) => {
    const count = await tx.queryValue("SELECT count(*) FROM t");
    await tx.execute("INSERT INTO t VALUES (?)", [count]);
  };
  await Promise.all(Array.from({ length: 20 }, () => node.transaction(append, { retries: 0 })));

  await cluster.restart();
  assert.equal(await cluster.nodes[old].queryValue("SELECT count(DISTINCT previous) FROM t"), 20);
});
