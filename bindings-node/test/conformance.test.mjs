// Every case of tests/conformance/cases, standalone on a disk and in memory, and through each node of a cluster of three.

import assert from "node:assert/strict";
import { test } from "node:test";
import { open } from "quorumlite";
import { CaseState, load, runStep } from "./conformance.mjs";
import { SLOW, cluster, standalone } from "./support.mjs";

const CASES = load();
const LEFT_OVER =
  "SELECT type, name FROM sqlite_schema" +
  " WHERE type IN ('table', 'view') AND substr(name, 1, length(:p)) = :p" +
  " ORDER BY sql LIKE 'CREATE VIRTUAL%' DESC, rowid DESC";

const places = {
  standalone,
  "in memory": (_, options) => open(":memory:", { timeoutMs: 30_000, ...options }),
};
for (const [place, openNode] of Object.entries(places)) {
  test(place, place === "standalone" ? {} : SLOW, async (t) => {
    // Shared by all cases, because opening takes longer than a case.
    const node = await openNode(t, { bigint: true });
    assert.ok(node.isOwner);
    for (const [i, c] of CASES.entries()) {
      if (c.hasDevice) continue;
      await t.test(c.name, { skip: c.skip }, async () => {
        const prefix = `c${i}_`;
        const state = new CaseState(node);
        for (const step of c.steps(prefix)) {
          const difference = await runStep(node, state, step);
          assert.equal(difference, undefined, `${c.file}: ${step.verb}: ${step.text}`);
        }
        await state.close();
        await cleanUp(node, prefix);
      });
    }
    await node.close();
  });
}

async function cleanUp(node, prefix) {
  for (;;) {
    const [left] = await node.query(LEFT_OVER, { p: prefix });
    if (!left) return;
    await node.execute(`DROP ${left.type} "${left.name.replaceAll('"', '""')}"`);
  }
}

test("cluster", SLOW, async (t) => {
  const nodes = await cluster(t, { bigint: true });
  for (const [i, c] of CASES.entries()) {
    for (const [via, node] of nodes) {
      await t.test(`${c.name} through ${via}`, { skip: c.skip }, async () => {
        const prefix = `c${i}${via}_`;
        const hashes = new Set();
        const state = new CaseState(node);
        try {
          for (const step of c.steps(prefix)) {
            const where = `${c.file}: ${step.verb}: ${step.text}`;
            let difference = await runStep(node, state, step, "linearizable");
            assert.equal(difference, undefined, `on ${via}: ${where}`);
            if (step.verb !== "query") continue;
            for (const [id, other] of nodes) {
              if (other === node) continue;
              difference = await runStep(other, state, step, "acknowledged");
              assert.equal(difference, undefined, `on ${id}: ${where}`);
            }
          }
        } finally {
          await state.close();
          for (const member of nodes.values()) {
            await member.query("SELECT 1", [], { consistency: "linearizable" });
            hashes.add((await member.contentHash()).hash);
          }
          await cleanUp(node, prefix);
        }
        assert.equal(hashes.size, 1, "the nodes differ after the case");
      });
    }
  }
});
