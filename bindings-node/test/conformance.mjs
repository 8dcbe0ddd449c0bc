// The format of the conformance cases, as tests/conformance/README.md describes it.

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { parse } from "smol-toml";
import { open, real } from "quorumlite";
import { PACKAGE } from "./support.mjs";

const CASES = join(dirname(PACKAGE), "tests", "conformance", "cases");
const RUNNERS = ["sqlite3", "python", "rust", "node", "kotlin", "swift"];
const KINDS = ["Sql", "Constraint", "Conflict", "Forbidden", "Busy", "Config"];
const VERBS = [
  "execute",
  "execute_batch",
  "outbox",
  "execute_many",
  "query",
  "query_one",
  "query_value",
  "database",
  "statements",
  "session",
  "script",
  "transaction",
  "watch",
  "watch_next",
  "lifecycle",
  "feed",
  "token",
  "device",
];
// How long a step waits for a value that it expects, and for one that it does not.
const EXPECTED = { timeoutMs: 30_000 };
const UNEXPECTED = { timeoutMs: 50 };

function only(table, allowed, where) {
  const unknown = Object.keys(table).filter((key) => !allowed.includes(key));
  if (unknown.length) throw new Error(`${where}: unknown keys ${unknown.join(", ")}`);
}

/** All cases, in the order of the files' names. Throws on the first fault. */
export function load() {
  const cases = [];
  for (const file of readdirSync(CASES)
    .filter((f) => f.endsWith(".toml"))
    .sort()) {
    const document = parse(readFileSync(join(CASES, file), "utf8"), { integersAsBigInt: true });
    only(document, ["case"], file);
    for (const raw of document.case) {
      const where = `${file}: ${raw.name}`;
      only(raw, ["name", "why", "skip", "since", "uses", "setup", "steps"], where);
      if (!/^[a-z0-9_]+$/.test(raw.name) || cases.some((c) => c.name === raw.name)) {
        throw new Error(`${where}: the name is malformed or used twice`);
      }
      only(raw.skip ?? {}, RUNNERS, `${where}: skip`);
      const loaded = { name: raw.name, file, skip: raw.skip?.node, steps: (p) => steps(raw, p) };
      try {
        loaded.steps("p_");
      } catch (e) {
        throw new Error(`${where}: ${e.message}`, { cause: e });
      }
      cases.push({ ...loaded, hasDevice: raw.steps.some((s) => "device" in s) });
    }
  }
  if (!cases.length) throw new Error(`no cases in ${CASES}`);
  return cases;
}

function steps(raw, prefix) {
  const setup = (raw.setup ?? []).map((sql) => step({ execute: sql }, prefix));
  return [...setup, ...raw.steps.map((s) => step(s, prefix))];
}

function step({ on_database: onDatabase, on_device: onDevice, ...raw }, prefix) {
  const verbs = VERBS.filter((verb) => verb in raw);
  if (verbs.length !== 1) throw new Error(`a step has one verb, not ${verbs}`);
  const [verb] = verbs;
  const results = ["columns", "rows"];
  const counts = ["rows_affected", "last_insert_rowid"];
  let calls, outcomes;
  if (verb === "execute_batch" || verb === "outbox") {
    only(raw, [verb, "results", "error"], "step");
    raw[verb].forEach((s) => only(s, ["sql", "params"], "statement"));
    (raw.results ?? []).forEach((r) => only(r, [...results, ...counts], "result"));
    calls = raw[verb].map((s) => call(s, prefix));
    outcomes = (raw.results ?? calls.map(() => ({}))).map((r) => outcome(r, prefix));
    if (calls.length !== outcomes.length) throw new Error("as many results as statements");
  } else if (verb === "transaction") {
    only(raw, [...results, verb, "outside", "error"], "step");
    calls = raw[verb].flat(Infinity).map((sql) => call({ sql }, prefix));
    outcomes = [outcome(raw, prefix)];
  } else {
    const allowed = {
      execute: [...results, ...counts, "params"],
      query: [...results, "params"],
      query_one: ["rows", "params"],
      query_value: ["rows", "params"],
      execute_many: [...counts, "each"],
      database: ["rows", "migrations"],
      statements: ["rows"],
      watch: [...results, "params"],
      watch_next: results,
      lifecycle: [],
      feed: raw.feed === "create" ? ["tables", "snapshot"] : ["rows"],
      session: [...results, "params", "in_transaction"],
      token: ["rows"],
      device: ["rows"],
      script: ["rows_affected"],
    };
    only(raw, [...allowed[verb], verb, "error"], "step");
    calls = [call({ sql: String(raw[verb]), params: raw.params }, prefix)];
    outcomes = [outcome(raw, prefix)];
  }
  if (raw.error) {
    only(raw.error, ["kind", "code", "maybe_applied"], "error");
    if (!KINDS.includes(raw.error.kind) || !/^[A-Z][A-Z0-9_]*$/.test(raw.error.code)) {
      throw new Error("not an error");
    }
    if (outcomes.some((o) => Object.values(o).some((v) => v !== undefined))) {
      throw new Error("a step expects an error or a result, not both");
    }
  }
  const text = calls.map((c) => c.sql).join("; ");
  const block = blockOf(raw.transaction ?? [], prefix);
  const { error, in_transaction: inTransaction } = raw;
  const feed = verb === "feed" ? feedOf(raw, prefix) : undefined;
  return {
    verb,
    action: raw[verb],
    prefix,
    feed,
    calls,
    outcomes,
    error,
    inTransaction,
    text,
    block,
    onDatabase,
    onDevice,
    outside: raw.outside?.replaceAll("{p}", prefix),
    each: raw.each?.map((params) => call({ sql: "", params }, prefix).params),
    migrations: raw.migrations?.map(migration),
  };
}

function migration(raw, i) {
  const run = (tx) => tx.execute(raw.function, [tx.database]);
  return { version: i + 1, name: "step", ...(raw.sql ? { sql: raw.sql } : { run }) };
}

function feedOf({ feed, tables, snapshot }, prefix) {
  if (!Object.hasOwn(FEED_ACTIONS, feed)) throw new Error(`not a feed action: ${feed}`);
  const options = { tables: tables?.map((name) => name.replaceAll("{p}", prefix)), snapshot };
  return { name: `${prefix}feed`, options };
}

/** A transaction's steps: SQL strings, with nested arrays for savepoints. */
function blockOf(raw, prefix) {
  return raw.map((item) =>
    Array.isArray(item) ? blockOf(item, prefix) : item.replaceAll("{p}", prefix),
  );
}

function call({ sql, params }, prefix) {
  let bound;
  if (Array.isArray(params)) bound = params.map((v) => value(v, prefix));
  else if (params !== undefined) {
    bound = Object.fromEntries(Object.entries(params).map(([k, v]) => [k, value(v, prefix)]));
  }
  return { sql: sql.replaceAll("{p}", prefix), params: bound };
}

function outcome(raw, prefix) {
  return {
    columns: raw.columns?.map((c) => c.replaceAll("{p}", prefix)),
    rows: raw.rows?.map((row) => row.map((v) => value(v, prefix))),
    rows_affected: raw.rows_affected,
    last_insert_rowid: raw.last_insert_rowid,
  };
}

/** Decodes one value, into what binds as it: an INTEGER is a bigint, a REAL is `real()`. */
function value(raw, prefix) {
  let times = 1;
  if (typeof raw === "object") {
    only(raw, ["repeat", "times"], "value");
    times = Number(raw.times);
    raw = raw.repeat;
    if (!/^[tx]:/.test(raw)) throw new Error(`only t: and x: can be repeated, not ${raw}`);
  }
  raw = raw.replaceAll("{p}", prefix);
  if (raw === "null") return null;
  const [, tag, text] = /^(.):(.*)$/s.exec(raw) ?? [];
  if (tag === "i" && /^-?[0-9]+$/.test(text)) return BigInt(text);
  if (tag === "r") {
    const special = { inf: Infinity, "-inf": -Infinity, nan: NaN };
    if (text in special) return real(special[text]);
    if (/^-?[0-9]/.test(text) && !Number.isNaN(Number(text))) return real(Number(text));
  }
  if (tag === "t") return text.repeat(times);
  if (tag === "x" && /^([0-9a-f]{2})*$/.test(text)) {
    return Buffer.concat(Array(times).fill(Buffer.from(text, "hex")));
  }
  if (tag === "d") return new Date(Number(text));
  if (tag === "u") return text;
  if (tag === "v") return Float32Array.from(text.split(","), Number);
  throw new Error(`not a value: ${raw}`);
}

// The runner's nodes have the option `bigint`, so an INTEGER is a bigint and a REAL a number.
function same(expected, actual) {
  if (Buffer.isBuffer(expected)) return Buffer.isBuffer(actual) && expected.equals(actual);
  if (typeof expected === "object" && expected !== null) return Object.is(expected.value, actual);
  return expected === actual;
}

function show(thing) {
  const text = JSON.stringify(thing, (_, v) => (typeof v === "bigint" ? `${v}n` : v)) ?? "nothing";
  return text.length <= 400 ? text : `${text.slice(0, 400)}...`;
}

function difference(expected, columns, rows, affected, rowid) {
  if (expected.columns && show(expected.columns) !== show(columns)) {
    return `columns ${show(columns)} instead of ${show(expected.columns)}`;
  }
  if (expected.rows) {
    if (expected.rows.length !== rows.length) {
      return `${rows.length} rows instead of ${expected.rows.length}: ${show(rows)}`;
    }
    for (const [i, want] of expected.rows.entries()) {
      const got = rows[i];
      if (want.length !== got.length || !want.every((w, j) => same(w, got[j]))) {
        return `row ${i} is ${show(got)} instead of ${show(want)}`;
      }
    }
  }
  if (expected.rows_affected !== undefined && Number(expected.rows_affected) !== affected) {
    return `rows_affected ${affected} instead of ${expected.rows_affected}`;
  }
  if (expected.last_insert_rowid !== undefined && expected.last_insert_rowid !== rowid) {
    return `last_insert_rowid ${rowid} instead of ${expected.last_insert_rowid}`;
  }
  return undefined;
}

/** The handles that the steps of one case share. */
export class CaseState {
  watch;
  feed;
  token;
  device;
  deviceDirectory;
  position;
  events = [];

  constructor(node) {
    this.session = node.session();
  }

  async close() {
    await this.session.close();
    await this.watch?.close();
    await this.feed?.close();
    await this.device?.close();
    if (this.deviceDirectory) rmSync(this.deviceDirectory, { recursive: true });
  }
}

/** Returns the next value of a subscription, or checks that there is none. */
async function receive(subscription, isExpected) {
  const received = await subscription.next(isExpected ? EXPECTED : UNEXPECTED);
  assert.equal(received !== null, isExpected, `received ${show(received)}`);
  return received;
}

function sortedValues(row) {
  return Object.keys(row ?? {})
    .sort()
    .map((column) => row[column]);
}

function changeRow({ op, table, oldRowid, newRowid, before, after }) {
  return [op, table, oldRowid, newRowid, ...sortedValues(before), ...sortedValues(after)];
}

/** The actions of the verb `feed`. Each returns its rows, if it has any. */
const FEED_ACTIONS = {
  create: ({ node, name, options }) => node.createFeed(name, options),
  drop: ({ node, name }) => node.dropFeed(name),
  async list({ node, name }) {
    return (await node.feeds()).filter((f) => f.name === name).map((f) => [BigInt(f.lag)]);
  },
  async open({ node, state, name }) {
    await state.feed?.close();
    state.feed = await node.feed(name);
  },
  async next({ state }) {
    const chunks = [];
    while (!chunks.at(-1)?.last) chunks.push(await receive(state.feed, true));
    state.position = chunks.at(-1).position;
    return chunks.flatMap((chunk) => chunk.changes.map(changeRow));
  },
  idle: ({ state }) => receive(state.feed, false),
  writer: async ({ state }) => [[(await receive(state.feed, true)).writer]],
  ack: ({ state }) => state.feed.ack(state.position),
  async ack_statement({ node, state }) {
    await node.execute(state.feed.ackStatement(state.position));
  },
};

/** The actions of the verb `token`, like those of `feed`. */
const TOKEN_ACTIONS = {
  async issue_read({ node, state, name }) {
    state.token = await node.issueToken(name);
  },
  async issue_write({ node, state, name }) {
    state.token = await node.issueToken(name, { rights: "write", expiresMs: 30 * 86_400_000 });
  },
  async issue_read_only({ node, state, name }) {
    const options = { rights: "write", databases: [name], readOnly: ["main"] };
    state.token = await node.issueToken(name, options);
  },
  update_rights: ({ node, name }) => node.updateToken(name, { rights: "read" }),
  update_databases({ node, name }) {
    return node.updateToken(name, { databases: ["main"], readOnly: [] });
  },
  revoke: ({ node, name }) => node.revokeToken(name),
  async list({ node, name }) {
    const listed = (await node.tokens()).filter((t) => t.name === name);
    return listed.map((t) => [t.rights, t.expiresAtMs && BigInt(t.expiresAtMs - t.issuedAtMs)]);
  },
  async write({ node, state: { token }, name }) {
    const dir = mkdtempSync(join(tmpdir(), "quorumlite-"));
    try {
      const device = await open(dir, { role: "learner", join: [node.status().address], token });
      await device.execute(`DELETE FROM ${name}`).finally(() => device.close());
    } finally {
      rmSync(dir, { recursive: true });
    }
  },
};

function rejectedLines(row) {
  const present = ["seen", "wanted", "found"].filter((word) => row[word] !== null);
  return [[row.table, ...row.key], ...present.map((word) => [word, ...sortedValues(row[word])])];
}

const oldestRejected = async (device) => (await device.outbox.rejected())[0];

/** The actions of the verb `device`, like those of `feed`. */
const DEVICE_ACTIONS = {
  async open({ node, state }) {
    state.deviceDirectory = mkdtempSync(join(tmpdir(), "quorumlite-"));
    state.device = await open(state.deviceDirectory, {
      role: "learner",
      join: [node.status().address],
      token: state.token,
      offlineWrites: true,
      bigint: true,
      ...EXPECTED,
    });
    return DEVICE_ACTIONS.sync(state);
  },
  async sync({ device }) {
    await device.resume();
    await device.outbox.flush();
    await device.query("SELECT 1", [], { consistency: "linearizable" });
    await device.suspend();
    const rejected = await device.outbox.rejected();
    assert.ok(rejected.every((write) => write.addedAtMs > 0 && write.rejectedAtMs > 0));
    return rejected.map((write) => [write.error.code]);
  },
  rejected: async ({ device }) => (await oldestRejected(device)).rows.flatMap(rejectedLines),
  dismiss: async ({ device }) => device.outbox.dismiss((await oldestRejected(device)).id),
  async apply_again({ device }) {
    const id = await device.outbox.applyAgain((await oldestRejected(device)).id);
    const added = (await device.outbox.pending()).at(-1);
    assert.deepEqual([added.id, added.rejectedAtMs], [id, null]);
  },
};

/** The actions of the verb `database`, like those of `feed`. */
const DATABASE_ACTIONS = {
  async create({ node, name, migrations }) {
    return [[(await node.createDatabase(name, { migrations })).name]];
  },
  async migrate({ node, prefix, migrations }) {
    const seen = [];
    const progress = (now) => seen.push(now.database);
    const count = await node.migrateDatabases(`${prefix}db/*`, migrations, { progress });
    return [[BigInt(count), ...seen]];
  },
  async list({ node, prefix }) {
    return (await node.databases()).filter((name) => name.startsWith(prefix)).map((name) => [name]);
  },
  has: async ({ node, name }) => [[BigInt(await node.hasDatabase(name))]],
  drop: ({ node, name }) => node.dropDatabase(name),
};

function runHook(node, { events }, action) {
  node.onStatement(action === "record" ? (event) => events.push(event) : null);
  assert.ok(events.every((event) => event.durationMs > 0));
  return events.map(({ sql, database, error }) => [sql, database, error?.code ?? null]);
}

/** Runs one step on a node or on a handle of the case. Returns the mismatch, or undefined. */
export async function runStep(node, state, step, consistency) {
  const difference = step.onDevice
    ? await runCall(state.device, state, step)
    : await runCall(node, state, step, consistency);
  const { session } = state;
  const { inTransaction } = step;
  if (difference || inTransaction === undefined || inTransaction === session.inTransaction) {
    return difference;
  }
  return `inTransaction is not ${inTransaction}`;
}

/** Runs a transaction's steps and returns the rows of its last statement. */
async function runBlock(tx, block) {
  let rows;
  for (const item of block) {
    if (typeof item === "string") {
      ({ rows } = await tx.execute(item));
      continue;
    }
    try {
      await tx.savepoint(() => runBlock(tx, item));
    } catch (e) {
      if (e.name !== "QuorumliteError") throw e;
    }
  }
  return rows;
}

async function runCall(node, state, step, consistency) {
  const { verb, action, calls, outcomes, error, block } = step;
  let results;
  try {
    const [{ sql, params }] = calls;
    const tenant = `${step.prefix}db/tenant`;
    const database = step.onDatabase ? await node.database(tenant) : node;
    if (verb === "query") {
      results = [{ rows: await database.query(sql, params, { consistency }) }];
    } else if (verb === "query_one") {
      const row = await database.queryOne(sql, params);
      results = [{ rows: { arrays: row === null ? [] : [sortedValues(row)] } }];
    } else if (verb === "query_value") {
      results = [{ rows: { arrays: [[await database.queryValue(sql, params)]] } }];
    } else if (verb === "execute_many") {
      results = [await database.executeMany(sql, step.each)];
    } else if (verb === "database") {
      const arrays = (await DATABASE_ACTIONS[action]({ node, name: tenant, ...step })) ?? [];
      results = [{ rows: { arrays } }];
    } else if (verb === "statements") {
      results = [{ rows: { arrays: runHook(node, state, action) } }];
    } else if (verb === "execute") {
      results = [await database.execute(sql, params)];
    } else if (verb === "session") {
      results = [await state.session.execute(sql, params)];
    } else if (verb === "watch") {
      await state.watch?.close();
      state.watch = await node.watch(sql, params);
      results = [{ rows: await receive(state.watch, true) }];
    } else if (verb === "watch_next") {
      results = [{ rows: (await receive(state.watch, action)) ?? { arrays: [] } }];
    } else if (verb === "token") {
      if (node.status().address === null) return undefined;
      const name = `${step.prefix}device`;
      results = [{ rows: { arrays: (await TOKEN_ACTIONS[action]({ node, state, name })) ?? [] } }];
    } else if (verb === "device") {
      const arrays = (await DEVICE_ACTIONS[action]({ node, state, device: state.device })) ?? [];
      results = [{ rows: { arrays } }];
    } else if (verb === "feed") {
      const arrays = (await FEED_ACTIONS[action]({ node, state, ...step.feed })) ?? [];
      results = [{ rows: { arrays } }];
    } else if (verb === "lifecycle") {
      await node[sql]();
      if (node.status().suspended !== (sql === "suspend")) return "the status differs";
      results = [{ rows: { arrays: [] } }];
    } else if (verb === "script") {
      const { rowsAffected } = await database.executeScript(sql);
      results = [{ rowsAffected, rows: { columns: [], arrays: [] } }];
    } else if (verb === "transaction") {
      const work = async (tx) => {
        const rows = await runBlock(tx, block);
        if (step.outside) await node.execute(step.outside);
        return rows;
      };
      results = [{ rows: await database.transaction(work) }];
    } else if (verb === "outbox") {
      await throughOutbox(database.outbox, calls);
      return error ? `succeeded instead of failing with ${show(error)}` : undefined;
    } else {
      results = await database.executeBatch(calls.map((c) => [c.sql, c.params]));
    }
  } catch (e) {
    if (e.name !== "QuorumliteError") throw e;
    const isSame = error?.kind === e.kind && error.code === e.code;
    if (isSame && (error.maybe_applied ?? false) === e.maybeApplied) return undefined;
    return `failed with ${e.kind} ${e.code}: ${e.message}, expected ${show(error)}`;
  }
  if (error) return `succeeded instead of failing with ${show(error)}`;
  if (results.length !== outcomes.length) {
    return `${results.length} results for ${outcomes.length} statements`;
  }
  return outcomes
    .map((o, i) => {
      const { rows, rowsAffected, lastInsertRowid } = results[i];
      return difference(o, rows.columns, rows.arrays, rowsAffected, lastInsertRowid);
    })
    .find((d) => d !== undefined);
}

/** Sends one write, and throws its error if it is rejected. */
async function throughOutbox(outbox, calls) {
  const id = await outbox.addBatch(calls.map((c) => [c.sql, c.params]));
  await outbox.flush();
  assert.deepEqual(await outbox.pending(), []);
  const [write] = await outbox.rejected();
  if (!write) return;
  assert.deepEqual([write.id, write.statements.map(([sql]) => sql)], [id, calls.map((c) => c.sql)]);
  await outbox.dismiss(id);
  throw write.error;
}
