// Conventions that users of other Node.js packages expect.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { open, real, sql, toDate } from "quorumlite";
import { TSC } from "../scripts/platform.mjs";
import { PACKAGE, SLOW, directory, freeAddresses, program, run, standalone } from "./support.mjs";

/** An empty project, as `npm init -y` leaves it, in which this package is installed. */
function project(t) {
  const dir = directory(t);
  writeFileSync(join(dir, "package.json"), "{}");
  mkdirSync(join(dir, "node_modules"));
  symlinkSync(PACKAGE, join(dir, "node_modules", "quorumlite"));
  return dir;
}

test("a duration without its unit is refused, with advice", async (t) => {
  const node = await standalone(t);
  const advice = { name: "TypeError", message: /say timeoutMs, in milliseconds/ };
  await assert.rejects(open(":memory:", { timeout: 5000 }), advice);
  await assert.rejects(node.query("SELECT 1", [], { timeout: 5000 }), advice);
  assert.throws(() => node.session({ idleTimeout: 1 }), /say idleTimeoutMs/);
  await assert.rejects(node.waitForLeader(5), TypeError);
});

test("messages use JavaScript API names and preserve user identifiers", async (t) => {
  const node = await standalone(t);
  await assert.rejects(node.execute("SELECT 1; SELECT 2"), /executeBatch/);
  await assert.rejects(open(":memory:", { nodeId: "node_id!" }), /nodeId "node_id!"/);
  await assert.rejects(node.query("SELECT node_id"), /no such column: node_id/);
  await assert.rejects(node.query("SELECT :node_id", {}), /node_id/);
});

test("inspecting a node", async (t) => {
  const node = await standalone(t, { nodeId: "n7" });
  assert.match(inspect(node), /^Node \{\s+nodeId: 'n7',[^]*leaderId: 'n7'/);
  await node.close();
  assert.equal(inspect(node), "Node { closed: true }");
});

test("the tag sql makes parameters of all values", async (t) => {
  const node = await standalone(t);
  const table = sql.identifier("a `b");
  const rows = [sql`(${1}, ${"'); --"})`, sql`(${2}, ${real(2)})`];
  await node.executeBatch([
    sql`CREATE TABLE ${table}(id, v)`,
    sql`INSERT INTO ${table} VALUES ${sql.join(rows)}`,
    { sql: "DELETE FROM `a ``b` WHERE id = :id", params: { id: 3 } },
  ]);
  const select = sql`SELECT typeof(v) AS type FROM ${table} WHERE id IN (${sql.join([1, 2])})`;
  const expected = [{ type: "text" }, { type: "real" }];
  assert.deepEqual(await node.query(select, null, { consistency: "linearizable" }), expected);
  assert.deepEqual(await node.transaction((tx) => tx.query(select)), expected);
  assert.deepEqual((await node.session().execute(select)).rows, expected);

  const fromOutside = JSON.parse('{ "sql": "1 OR 1", "params": [] }');
  await assert.rejects(node.query(sql`SELECT ${fromOutside}`), /parameter 1: a value of this kind/);
  await assert.rejects(node.query(sql`SELECT ${[1]}`), /parameter 1: a value of this kind/);
  await assert.rejects(node.query(select, { consistency: "linearizable" }), /pass null as params/);
  await assert.rejects(node.executeBatch([{ sql: "SELECT ?", args: [1] }]), TypeError);
  assert.throws(() => sql("SELECT 1"), TypeError);
});

test("bundling gives a clear error", async (t) => {
  const bundle = join(directory(t), "bundle.cjs");
  copyFileSync(join(PACKAGE, "dist", "native.js"), bundle);
  assert.match((await run(process.execPath, [bundle])).stderr, /--external:quorumlite/);
});

test("a platform's package that is missing, or of another version, is named", async (t) => {
  const modules = join(directory(t), "node_modules");
  const put = (file, text) => {
    mkdirSync(dirname(join(modules, file)), { recursive: true });
    writeFileSync(join(modules, file), text);
  };
  put("quorumlite/dist/native.js", readFileSync(join(PACKAGE, "dist", "native.js")));
  put("quorumlite/package.json", '{ "version": "2.0.0" }');
  const load = async () =>
    (await run(process.execPath, [join(modules, "quorumlite/dist/native.js")])).stderr;
  const missing = await load();
  const [, platform] = missing.match(/Error: quorumlite has no native library for (\S+)\./);
  assert.match(missing, /\[cause\]: Error: Cannot find module '@quorumlite\//);
  put(`@quorumlite/${platform}/index.js`, "exports.shutdown = () => {};");
  put(`@quorumlite/${platform}/package.json`, '{ "version": "1.0.0" }');
  assert.match(await load(), /quorumlite 2\.0\.0 does not match @quorumlite\/\S+ 1\.0\.0/);
  put(`@quorumlite/${platform}/package.json`, '{ "version": "2.0.0" }');
  assert.equal(await load(), "");
});

test("loading makes no DNS query and preserves process.report settings", async () => {
  const { stdout, stderr } = await program(`
    const { getReport } = process.report;
    process.report.getReport = () => (console.log(process.report.excludeNetwork), getReport());
    await import("quorumlite");
    console.log(Boolean(process.report.excludeNetwork));`);
  assert.deepEqual(
    [stderr, stdout],
    ["", process.platform === "linux" ? "true\nfalse\n" : "false\n"],
  );
});

test("the types need neither @types/node nor compiler settings", SLOW, async (t) => {
  const dir = project(t);
  writeFileSync(
    join(dir, "a.mts"),
    `import { open } from "quorumlite";
     const [row] = await (await open("d")).query("SELECT 1");
     // @ts-expect-error it is not any
     export const wrong: boolean = row.a;`,
  );
  const compilerOptions = { strict: true, noEmit: true, module: "nodenext", types: [] };
  writeFileSync(join(dir, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  const { stdout, status } = await run(process.execPath, [TSC, "--listFiles"], {
    cwd: dir,
    timeout: 300_000,
  });
  assert.equal(status, 0, stdout);
  assert.doesNotMatch(stdout, /@types\/node/);
});

for (const [page, printed] of [
  ["tutorials/getting-started-node.md", "1 ann\n"],
  ["reference/node.md", "[ { id: 1, name: 'ann' }, { id: 2, name: 'bob' } ]\n"],
]) {
  test(`the first program of docs/${page} runs as it is written`, async (t) => {
    const text = readFileSync(join(PACKAGE, "..", "docs", page), "utf8");
    const [, name, program] = /Save this as `(.+?)`[^]*?```js.*\n([^]*?)```/.exec(text);
    const cwd = project(t);
    writeFileSync(join(cwd, name), program);
    const { stdout, stderr } = await run(process.execPath, [name], { cwd });
    assert.deepEqual([stderr, stdout], ["", printed]);
  });
}

test("the README's program forms a cluster", async (t) => {
  const readme = readFileSync(join(PACKAGE, "..", "README.md"), "utf8");
  const addresses = await freeAddresses(3);
  const source = /```js\n([^]*?)```/.exec(readme)[1];
  const cwd = project(t);
  const withFreePorts = source.replaceAll(/127\.0\.0\.1:700\d/g, () => addresses.pop());
  writeFileSync(join(cwd, "member.mjs"), withFreePorts);
  const members = ["0", "1", "2"].map((i) =>
    spawn(process.execPath, ["member.mjs", i], { cwd, stdio: ["pipe", "pipe", "inherit"] }),
  );
  try {
    const messages = [];
    for (const member of members) {
      messages.push(`message ${messages.length}`);
      member.stdin.write(`${messages.at(-1)}\n`);
      const [printed] = await once(member.stdout, "data");
      assert.equal(String(printed), `${inspect(messages)}\n`);
    }
  } finally {
    await Promise.all(members.map((member) => member.kill("SIGKILL") && once(member, "exit")));
  }
});

test("a Date is stored as the option dates says, by every call that takes parameters", async (t) => {
  const date = new Date(-1500);
  await assert.rejects(open(":memory:", { dates: true }), TypeError);
  for (const [dates, v] of [
    [undefined, "1969-12-31 23:59:58.500"],
    ["iso", "1969-12-31T23:59:58.500Z"],
    ["ms", -1500],
    ["seconds", -2],
  ]) {
    const node = await standalone(t, { dates });
    const select = sql`SELECT ${date} AS v`;
    let migrated;
    await node.migrate([
      { version: 1, name: "a", run: async (tx) => (migrated = await tx.query(select)) },
    ]);
    for (const rows of [
      migrated,
      node.querySync("SELECT :date AS v", { date }),
      (await node.executeBatch([select]))[0].rows,
      (await node.session().execute(select)).rows,
      await node.transaction((tx) => tx.query(select)),
    ]) {
      assert.deepEqual(rows, [{ v }]);
    }
    assert.deepEqual(toDate(v, dates), dates === "seconds" ? new Date(-2000) : date);
  }
});

test("toDate reads a stored time as UTC in any time zone", async () => {
  const source = `
    process.env.TZ = "Asia/Kolkata";
    const { toDate } = await import("quorumlite");
    const texts = ["2027-01-04 12:30:00", "2027-01-04 12:30:00.250999", "2027-01-04T13:30+01:00", "2027-01-04"];
    console.log(JSON.stringify(texts.map((text) => toDate(text))));`;
  assert.deepEqual(JSON.parse((await program(source)).stdout), [
    "2027-01-04T12:30:00.000Z",
    "2027-01-04T12:30:00.250Z",
    "2027-01-04T12:30:00.000Z",
    "2027-01-04T00:00:00.000Z",
  ]);
  assert.equal(toDate(null), null);
  for (const text of ["", "2027-02-30", "01/02/2027"])
    assert.throws(() => toDate(text), RangeError);
  for (const value of [undefined, 157_766_400]) assert.throws(() => toDate(value), TypeError);
});
