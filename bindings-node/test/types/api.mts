// Type tests: compiled with tsc --strict, never run.

import {
  AbortError,
  type BackupSummary,
  type ContentHash,
  type ErrorKind,
  type Event,
  type ExecuteResult,
  type Member,
  Node,
  type OpenOptions,
  type Param,
  QueuedWrite,
  QuorumliteError,
  type Row,
  type Rows,
  RowStream,
  type ScriptSummary,
  Session,
  type Statement,
  type StatementInfo,
  type Status,
  Transaction,
  type TransactionResult,
  type Value,
  open,
  real,
  sql,
} from "quorumlite";

function is<T>(_: T): void {}

const options: OpenOptions = {
  nodeId: "n1",
  listen: "127.0.0.1:7001",
  advertise: "127.0.0.1:7001",
  join: ["127.0.0.1:7002"] as const,
  secret: undefined,
  ca: "ca.pem",
  cert: new URL("file:///cert.pem"),
  key: "key.pem",
  insecure: false,
  role: "learner",
  timeoutMs: 5000,
  consistency: "linearizable",
  maxLogBytes: 1 << 26,
  checkIntervalMs: 60_000,
  bigint: true,
  signal: AbortSignal.timeout(1000),
};

{
  await using node = await open("data/n1", options);
  is<Node>(node);
  is<ExecuteResult>(await node.execute("INSERT INTO t VALUES (?)", [1, 1n, "a", null, true]));
  is<ExecuteResult>(await node.execute("x", [Buffer.alloc(1), new Uint8Array(1), real(1)]));
  is<ExecuteResult>(await node.execute("x", { a: 1 } as const, { timeoutMs: 1000 }));
  is<ExecuteResult>(await node.execute("x", null, { signal: new AbortController().signal }));
  const batch: Statement[] = ["a", ["b"], ["c", [1]], ["d", { x: null }]];
  is<ExecuteResult[]>(await node.executeBatch(batch));
  is<ExecuteResult[]>(await node.executeBatch(new Set(batch)));
  is<ExecuteResult[]>(await node.executeBatch(batch.values()));
  await node.executeBatch(["a", ["b", [1, "x"]]], { timeoutMs: 1000 });

  await node.execute("x", [], { key: "k", timeoutMs: 1000 });
  const queued = await node.enqueue("INSERT INTO t VALUES (?)", [1], { key: "k" });
  is<QueuedWrite>(queued);
  is<ExecuteResult>(await queued.wait({ signal: AbortSignal.timeout(1) }));
  is<void>(await node.flush({ timeoutMs: 1000 }));
  // @ts-expect-error made by enqueue only
  new QueuedWrite();

  const rows = await node.query("SELECT 1 AS a", [], { consistency: "none", maxStalenessMs: 1000 });
  is<Rows>(rows);
  is<Row[]>(rows);
  is<readonly string[]>(rows.columns);
  is<readonly (readonly Value[])[]>(rows.arrays);
  is<Value | undefined>(rows[0]?.["a"]);
  for (const row of rows) is<Row>(row);

  const stream = await node.queryStream("SELECT 1", [], {
    idleTimeoutMs: 60_000,
    maxStalenessMs: 1000,
  });
  is<RowStream>(stream);
  is<readonly string[]>(stream.columns);
  for await (const row of stream) is<Row>(row);
  is<void>(stream.close());
  is<void>(await stream[Symbol.asyncDispose]());
  // @ts-expect-error made by queryStream only
  new RowStream();

  interface Person {
    id: number;
    name: string;
  }
  const people = await node.query<Person>("SELECT id, name FROM person");
  is<string[]>(people.map((p) => p.name));
  for await (const p of await node.queryStream<Person>("SELECT id, name FROM person")) {
    is<string>(p.name);
  }
  const inserted = await node.execute<Person>("INSERT ... RETURNING id, name");
  is<Person | undefined>(inserted.rows[0]);
  is<number | bigint>(inserted.lastInsertRowid);
  is<number>(inserted.rowsAffected + inserted.index);

  const ann: Person = { id: 1, name: "ann" };
  await node.execute("INSERT INTO person VALUES (:id, :name)", ann);
  is<Person[]>(await node.query<Person>("SELECT :id AS id, :name AS name", ann));
  await node.executeBatch(people.map((p) => ["x", [p.id, p.name]]));
  await node.executeBatch(people.map((params) => ({ sql: "x", params })));
  const pairs = people.map((p) => ["x", p]);
  await node.executeBatch(pairs);
  await node.executeBatch(
    (function* () {
      for (const p of people) yield ["x", [p.id]];
      yield sql`DELETE FROM person WHERE id IN (${sql.join([1, 2])})`;
    })(),
  );
  await node.query(sql`SELECT ${1} FROM ${sql.identifier("t")}`, null, { timeoutMs: 1 });
  node.querySync<{ n: number }>("SELECT ?", [new Date()], { consistency: "none" })[0]?.n.toFixed();
  // @ts-expect-error not a value
  await node.execute("x", { ...ann, born: new Map() });
  // @ts-expect-error not a value
  sql`SELECT ${new Map()}`;

  const left = await node.transaction(
    async (tx) => {
      is<Transaction>(tx);
      is<number | null>(tx.index);
      const [person] = await tx.query<Person>("SELECT id, name FROM person");
      const result = await tx.execute<Person>("INSERT ... RETURNING id, name", [
        person?.name ?? null,
      ]);
      is<TransactionResult<Person>>(result);
      is<number | bigint>(result.lastInsertRowid);
      is<TransactionResult[]>(await tx.executeBatch(batch));
      is<number>(await tx.savepoint(async (same) => (await same.query("SELECT 1")).length));
      is<string>(await tx.savepoint(() => "no promise"));
      // @ts-expect-error nothing is known of the commit yet
      result.index;
      return result.rowsAffected;
    },
    { retries: 3, readOnly: false, mode: "immediate", consistency: "acknowledged", key: "k" },
  );
  is<number>(left);
  is<string>(await node.transaction(() => "no promise", { totalTimeoutMs: 1000, timeoutMs: 1000 }));
  // @ts-expect-error made by transaction only
  new Transaction();
  // @ts-expect-error no such mode
  await node.transaction(async () => {}, { mode: "exclusive" });

  {
    await using session = node.session({
      consistency: "acknowledged",
      totalTimeoutMs: 9000,
      after: 1,
    });
    is<Session>(session);
    is<TransactionResult<Person>>(
      await session.execute<Person>("SELECT id, name FROM person", [1]),
    );
    is<TransactionResult[]>(await session.executeBatch(batch, { signal: AbortSignal.timeout(1) }));
    const info = await session.describe("SELECT ?");
    is<StatementInfo>(info);
    is<string | null | undefined>(info.columns[0]?.declaredType);
    is<boolean>(session.inTransaction);
    is<number | bigint>(session.lastInsertRowid);
    is<number>(session.changes + session.totalChanges + session.index);
    is<Promise<void>>(session.close());
    // @ts-expect-error made by session only
    new Session();
    // @ts-expect-error no such option
    node.session({ retries: 1 });
  }
  is<ScriptSummary>(await node.executeScript("SELECT 1; SELECT 2", { timeoutMs: 1000 }));
  is<ScriptSummary>(await node.executeScriptFile(new URL("file:///dump.sql")));

  is<BackupSummary>(await node.backup("copy.db", { overwrite: true, vacuum: true }));
  is<BackupSummary>(await node.backup(new URL("file:///dump.sql"), { format: "sql" }));
  // @ts-expect-error no such format
  node.backup("copy.db", { format: "zip" });

  is<Status>(node.status());
  for await (const event of node.events()) is<Event>(event);
  is<string>(node.metricsText());
  is<Member[]>(await node.members({ signal: AbortSignal.timeout(1) }));
  is<string>(await node.waitForLeader());
  // @ts-expect-error durations name their unit
  await node.waitForLeader({ timeout: 5 });
  is<string>(await node.waitForLeader({ timeoutMs: 5000 }));
  is<void>(await node.transferLeadership("n2", { timeoutMs: 5000 }));
  is<void>(await node.promote("n2"));
  is<void>(await node.demote("n2", { force: true }));
  is<void>(await node.removeMember("n2", { force: true }));
  is<void>(await node.leave());
  is<void>(await node.keepVoters(3, { replaceAfterMs: 60_000 }));
  is<ContentHash>(await node.contentHash());
  is<boolean>(node.closed);
  is<Promise<void>>(node.close());

  // @ts-expect-error made by open only
  new Node();
  // @ts-expect-error no such option
  await open("d", { nodeID: "n1" });
  // @ts-expect-error no such role
  await open("d", { role: "king" });
  // @ts-expect-error join is a list
  await open("d", { join: "127.0.0.1:7001" });
  // @ts-expect-error params are a list or an object
  await node.query("SELECT ?", 1);
  // @ts-expect-error not a value
  await node.query("SELECT ?", [new Map()]);
  // @ts-expect-error not a value
  await node.query("SELECT ?", [undefined]);
  // @ts-expect-error no such level
  await node.query("SELECT 1", [], { consistency: "some" });
  // @ts-expect-error members has no timeout
  await node.members({ timeoutMs: 1000 });
  // @ts-expect-error a batch is a list
  await node.executeBatch("SELECT 1");
  // @ts-expect-error sql is a string
  await node.execute(1);
}

try {
  await open("d");
} catch (e) {
  if (e instanceof QuorumliteError) {
    is<ErrorKind>(e.kind);
    is<string>(e.code);
    is<boolean>(e.retryable);
    is<string | null>(e.leader);
    is<number | null>(e.sqliteCode);
  } else if (e instanceof AbortError) {
    is<"ABORT_ERR">(e.code);
  }
}

const param: Param = Buffer.alloc(1);
is<Param>(param);
