import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { EventStream, open, startLogging } from "quorumlite";
import { directory, freeAddresses, program, standalone, until } from "./support.mjs";

test("events are an async iterable that ends with its node", async (t) => {
  const node = await standalone(t);
  const events = node.events();
  assert.ok(events instanceof EventStream);
  const { value: first } = await events.next();
  const { leaderId, term } = node.status();
  assert.deepEqual([first.kind, first.nodeId, first.term], ["leader_changed", leaderId, term]);
  const rest = (async () => {
    const kinds = [];
    for await (const event of events) kinds.push(event.kind);
    return kinds;
  })();
  await node.close();
  assert.deepEqual(await rest, []);
  assert.throws(() => node.events(), { code: "CLOSED" });
});

test("waiting for events does not keep the process alive", async (t) => {
  const source = `
    import { open } from "quorumlite";
    const node = await open(process.argv[1]);
    (async () => { for await (const event of node.events()) console.log(event.kind); })();
    await node.execute("CREATE TABLE t(a)");`;
  const { status, stdout, stderr } = await program(source, [join(directory(t), "n")]);
  assert.deepEqual([status, stdout, stderr], [0, "leader_changed\n", ""]);
});

test("status and metrics", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a)");
  const status = node.status();
  assert.equal(status.notServing, null);
  assert.match(status.sqliteVersion, /^3\./);
  assert.equal(status.clusterFeatureVersion, status.featureVersion);
  assert.equal(status.members[0].snapshot, null);
  const name = `quorumlite_writes_total{node="${status.nodeId}"} 1\n`;
  assert.ok(node.metricsText().includes(name), node.metricsText());
});

test("warnings reach the console by default, even just before exit", async (t) => {
  const source = `
    import { open, startLogging } from "quorumlite";
    if (process.argv[2]) startLogging(process.argv[2]);
    const [dir] = process.argv.slice(1);
    await open(dir, { importFile: dir + ".sql" });
    process.exit();`;
  const warnings = async (...level) => {
    const dir = join(directory(t), "n");
    writeFileSync(`${dir}.sql`, "CREATE TABLE a(id PRIMARY KEY); CREATE TABLE b(a REFERENCES a);");
    return (await program(source, [dir, ...level])).stderr;
  };
  assert.match(await warnings(), /^quorumlite.*foreign keys of b/);
  assert.equal(await warnings("off"), "");
});

test("log records reach the callback", async (t) => {
  assert.throws(() => startLogging("loud"), { code: "CONFIG_INVALID" });
  const records = [];
  startLogging("warning", (record) => records.push(record));
  const dir = directory(t);
  const [one, two] = await freeAddresses(2);
  const node = await open(join(dir, "1"), {
    nodeId: "one",
    listen: one,
    secret: "the right test secret",
  });
  t.after(() => node.close());
  const unauthenticated = {
    listen: two,
    join: [one],
    secret: "the wrong test secret",
    timeoutMs: 30_000,
  };
  await assert.rejects(open(join(dir, "2"), unauthenticated));
  const refused = () => records.find((r) => r.message.startsWith("refused a peer"));
  await until("the refusal is logged", refused);
  assert.equal(refused().nodeId, "one");
  assert.equal(refused().level, "warning");
  startLogging("off");
});
