/** What goes in and what comes out: no code. */

/// <reference lib="esnext.disposable" preserve="true" />

import type { Backups, Restore } from "./stores.js";

/** How fresh the answer of a read must be. */
export type Consistency = "none" | "session" | "weak" | "linearizable" | "strong";

/** Whether a node votes. */
export type Role = "voter" | "learner";

/**
 * A value that SQLite stores, as it comes out: NULL, INTEGER (a `bigint` where a `number` would
 * lose precision, or always with the option `bigint`), REAL, TEXT, BLOB.
 */
export type Value = null | number | bigint | string | Bytes;

/** A `Buffer`; to a program without the types of Node.js, the `Uint8Array` that it is. */
export type Bytes = typeof globalThis extends {
  Buffer: { isBuffer(value: unknown): value is infer B };
}
  ? B
  : Uint8Array;

/**
 * A value that can be bound. A boolean is 0 or 1. A safe integer (`Number.isSafeInteger`, but not
 * -0) binds as INTEGER, every other number as REAL; `NaN` becomes NULL. JavaScript does not tell
 * 1.0 from 1: say `real(1)` where it must be a REAL. A `bigint` must fit in 64 bits. A `Date` needs the
 * option `dates`.
 */
export type Param = null | boolean | number | bigint | string | Uint8Array | Real | Date;

/** How a `Date` is stored: as the text of `toISOString()`, or as an INTEGER of milliseconds or seconds since 1970. */
export type Dates = "iso" | "ms" | "seconds";

/** A number that binds as REAL even if it is an integer; made by `real()`. */
export interface Real {
  readonly value: number;
}

/** An array binds to `?`; an object binds by name to `:name`, `@name`, `$name`. */
export type Params = readonly Param[] | { readonly [name: string]: Param };

/** `Params` for a type `P` of your own, also an `interface`: each of its members must be a value that can be bound. */
export type Bindable<P> = P & { readonly [K in keyof P]: Param };

/** A statement with its parameters, as the tag `sql` makes it. */
export interface Sql {
  readonly sql: string;
  readonly params?: object | null | undefined;
}

/**
 * A statement of a batch: `"sql"`, `["sql", params]`, `{ sql, params }`. The pairs that `map` gives are arrays to
 * TypeScript, so their shape and their values are checked when the batch is run.
 */
export type Statement = string | Sql | readonly (string | object | null | undefined)[];

/** One row: its columns by name. Of two columns with one name the last wins; see `Rows.arrays`. */
export type Row = { [column: string]: Value };

/** The rows of an answer: an array of objects, with the columns beside it. */
export type Rows<R = Row> = R[] & {
  /** The names of the columns, in order. */
  readonly columns: readonly string[];
  /** The type of each column as CREATE TABLE has it; null for an expression, and where it is not known. */
  readonly declaredTypes: readonly (string | null)[];
  /** The rows once more, each an array of values in the order of the columns. */
  readonly arrays: readonly (readonly Value[])[];
};

/** What one write did. */
export interface ExecuteResult<R = Row> {
  /** Rows that the statement itself inserted, updated or deleted. */
  rowsAffected: number;
  /** The rowid of the last row that this statement inserted; 0 where it inserted none. */
  lastInsertRowid: number | bigint;
  /** The log index at which the write was applied. */
  index: number;
  /** The rows of a RETURNING clause. */
  rows: Rows<R>;
}

/**
 * What one write of a transaction did, as the transaction sees it. **What you read of it** has to be the
 * same when the transaction commits, or that is a conflict. So any number of transactions may insert into
 * one table at once, as long as they do not ask which rowids they got.
 */
export interface TransactionResult<R = Row> {
  /** Rows that the statement itself inserted, updated or deleted. */
  readonly rowsAffected: number;
  /**
   * The rowid of the last row that this statement inserted; 0 where it inserted none. Inside SQL,
   * `last_insert_rowid()` says the same, and is no reason for a conflict.
   */
  readonly lastInsertRowid: number | bigint;
  /** The rows of a RETURNING clause. */
  readonly rows: Rows<R>;
}

/** What a statement takes and gives; made by `Session.describe`. */
export interface StatementInfo {
  /** One for each parameter: its name with its prefix, or `null` where it has none. */
  parameters: (string | null)[];
  /** Those of the rows that it gives; empty where it gives no rows. */
  columns: ColumnInfo[];
  /** Whether it leaves the database as it is. */
  readOnly: boolean;
  /** What comes after the first statement of the text, and was not looked at. */
  tail: string;
}

/** A column of the rows that a statement gives; an expression has only a name. */
export interface ColumnInfo {
  name: string;
  /** The type as CREATE TABLE has it. */
  declaredType: string | null;
  /** Its name in the table that it comes from. */
  origin: string | null;
  table: string | null;
  database: string | null;
}

/** What `executeScript` did. */
export interface ScriptSummary {
  /** The statements that were run. */
  statements: number;
  /** The rows that they inserted, updated or deleted. */
  rowsAffected: number;
  /** The log index of the last write. */
  index: number;
  /** In how many writes it went: one for each transaction, unless that was too large. */
  commands: number;
}

/** How `backup` makes one. */
export interface BackupOptions extends SignalOptions {
  /**
   * `sqlite`, the default: a database file. `sql`: a text of statements, for the `sqlite3` shell and for
   * `executeScriptFile`.
   */
  format?: "sqlite" | "sql";
  /** Whether a file that has the name already is replaced; otherwise it is an error (`CONFIG_BACKUP_EXISTS`). */
  overwrite?: boolean;
  /** Whether free pages are left out, for which it is written once more. */
  vacuum?: boolean;
  /** Whether it is compressed with gzip; `load`, `boot` and `executeScriptFile` take it as it is. */
  compress?: boolean;
  /** It has at least all up to this log index, such as that of a write on another node. */
  after?: number;
  /** Is told now and then how far it is. What it throws ends the backup. */
  progress?: (progress: BackupProgress) => void;
}

/** How far a backup is. */
export interface BackupProgress {
  /** What is being done; in this order, as far as they are wanted. */
  stage: "copy" | "vacuum" | "check" | "dump" | "compress";
  /** Bytes of this stage that are done. */
  done: number;
  /** Bytes that this stage reads. */
  total: number;
}

/** What takes the bytes of a backup: a `Writable` of Node.js, or a `WritableStream` of the web. */
export type BackupTarget =
  | {
      write(piece: Uint8Array, written: (error?: Error | null) => void): unknown;
      on(event: "error", listener: (error: Error) => void): unknown;
      off(event: "error", listener: (error: Error) => void): unknown;
    }
  | { getWriter(): { write(piece: Uint8Array): Promise<void>; releaseLock(): void } };

/** What a file has in it that was written or loaded. */
export interface BackupSummary {
  /** The log index at which that is the content: all that was written up to there, and nothing later. */
  index: number;
  /** Its size. */
  bytes: number;
}

/** One member of the cluster. */
export interface Member {
  nodeId: string;
  /** Its address; empty for a standalone node. */
  address: string;
  role: Role;
  /** Whether it answers; `null` where it was not asked. */
  reachable: boolean | null;
  /** The index that it has applied, where known. */
  appliedIndex: number | null;
  /** How many entries of the leader's log it lacks; only the leader knows. */
  lag: number | null;
  /** How long it took to answer, in microseconds. */
  roundTripUs: number | null;
  /** How far its clock is ahead of this node's, in microseconds (negative: behind). */
  clockOffsetUs: number | null;
  /** The version of the library that it runs, where known. */
  version: string | null;
  /** The copy of the database that this node sends it; `null` where it sends none. */
  snapshot: SnapshotProgress | null;
}

/** What a node knows about itself and its cluster at one moment. */
export interface Status {
  nodeId: string;
  /** The cluster's id, 32 hexadecimal digits. */
  clusterId: string;
  role: Role;
  state: "leader" | "follower" | "candidate" | "learner" | "stopped";
  /** The node that leads, as far as this node knows. */
  leaderId: string | null;
  /** The current Raft term. */
  term: number;
  /** Why writes, and reads that need the leader, fail here now, and what to do about it. */
  notServing: string | null;
  /** The index of the last entry in this node's log. */
  lastLogIndex: number;
  /** The index up to which this node knows entries to be committed. */
  commitIndex: number;
  /** The index up to which entries are applied to this node's database. */
  appliedIndex: number;
  /** The index up to which the database survives a power cut without the log. */
  durableIndex: number;
  /** The last index that was purged from the log. */
  purgedIndex: number;
  /** Bytes of log on disk. */
  logBytes: number;
  /** Writes that wait until the leader, if this node is it, puts them into the log. */
  waitingProposals: number;
  /** Committed entries that wait until they are applied here. */
  waitingEntries: number;
  /** Reads and streams that this node carries out now. */
  runningReads: number;
  /** Those that wait in line for their turn. */
  waitingReads: number;
  /** The address at which other nodes reach this one; `null` for a standalone node. */
  address: string | null;
  /** Why the last peer that was turned away was turned away. */
  lastRefusal: string | null;
  /** The latest log index at which this replica was found equal to the others; 0 for never. */
  checkedIndex: number;
  /** The first difference between replicas that was found; see the option `checkIntervalMs`. */
  divergence: string | null;
  /** That clocks of members, or the time of the last command and this clock, are far apart. */
  clockWarning: string | null;
  /** The log index up to which automatic backups can be restored, as seen while this node led. */
  backupIndex: number;
  /** Why they fail, while this node leads and they do. */
  backupError: string | null;
  /** The version of Quorumlite. */
  version: string;
  /** The version of SQLite in it. */
  sqliteVersion: string;
  /** The newest apply level that this version knows: what log entries can mean to it. */
  applyLevel: number;
  /** What log entries mean in the cluster now; it rises once all members know a newer level. */
  clusterLevel: number;
  /**
   * Of all else that decides what a write does: SQLite, functions, limits, the platform; members
   * replicate only where this is equal.
   */
  fingerprint: string;
  /** How many voters the cluster keeps by itself, if it does; see `Node.keepVoters`. */
  voters: number | null;
  /** Where this node has stopped applying, if it has; see `Node.voidCommand`. */
  halted: Halted | null;
  /** The snapshot that this node receives, or the last one; `null` since it was opened. */
  snapshot: SnapshotProgress | null;
  /** All members, as they were when last asked; `Node.members` asks them now. */
  members: Member[];
}

/** A command that this node does not apply any more, nor anything after it. */
export interface Halted {
  /** The index of its entry in the log. */
  index: number;
  /** How often it was tried. */
  attempts: number;
  /** What came of it. */
  reason: string;
}

/** What has happened on a node or in its cluster. */
export type EventKind =
  | "leader_changed"
  | "member_joined"
  | "member_removed"
  | "member_changed"
  | "peer_unreachable"
  | "peer_reachable"
  | "stopped"
  | "halted"
  | "resumed"
  | "command_voided"
  | "diverged"
  | "snapshot_begun"
  | "snapshot_installed"
  | "backup_made"
  | "backup_failed"
  | "missed";

/** Something that has happened on a node or in its cluster. */
export interface Event {
  kind: EventKind;
  /** The node that it is about. */
  nodeId: string | null;
  /** The Raft term in which a node leads. */
  term: number | null;
  /** The log index of the command that is halted or was taken back. */
  index: number | null;
  /** How many events were lost, where the kind is `missed`. */
  missed: number;
  /** The same in a sentence, for people. */
  message: string;
}

/** How much is logged. */
export type LogLevel = "error" | "warning" | "info" | "debug" | "off";

/** Something that was logged. */
export interface LogRecord {
  level: Exclude<LogLevel, "off">;
  message: string;
  /** The part of the library that logs. */
  target: string;
  /** The node that it is about, where that is known. */
  nodeId: string | null;
  /** The index of the log entry that was worked on, if it was one. */
  index: number | null;
}

/** How far a copy of the database is on its way. */
export interface SnapshotProgress {
  /** Bytes of the whole database. */
  totalBytes: number;
  /** How many of them are there. */
  presentBytes: number;
  /** What had to be sent for it: less where this node had an old copy, and it is compressed. */
  receivedBytes: number;
}

/** A hash of the logical content, and the applied index that it belongs to. */
export interface ContentHash {
  /** SHA-256, 64 hexadecimal digits. */
  hash: string;
  index: number;
}

/** One thing that `check` found. */
export interface Finding {
  /** `error`: data is damaged or missing; `note`: worth knowing, and no damage. */
  severity: "error" | "note";
  /** A stable code, such as `CORRUPTION_LOG`. */
  code: string;
  /** What was found, and what to do. */
  message: string;
}

/**
 * What `check` says of a data directory. Of several copies of one cluster, the one with the highest
 * `lastLogTerm`, and among these the highest `lastLogIndex`, knows most.
 */
export interface CheckReport {
  /** Whether nothing is damaged: no finding is an error. */
  ok: boolean;
  /** The node's id; empty where the directory does not say. */
  nodeId: string;
  /** The cluster's id, 32 hexadecimal digits; empty before the node has joined one. */
  clusterId: string;
  /** The term of the last vote. */
  term: number;
  /** The term of the last entry in the log. */
  lastLogTerm: number;
  /** The index of the last entry in the log (0 where it is empty). */
  lastLogIndex: number;
  /** The last index that was purged from the log. */
  purgedIndex: number;
  /** The index up to which entries are applied to the database. */
  appliedIndex: number;
  /** The members that log and database name last; not asked whether they are there. */
  members: Member[];
  /** What was found; empty where there is nothing to say. */
  findings: Finding[];
}

/** What `recoverLostQuorum` has done. */
export interface Recovery {
  /** The node's id, as before. */
  nodeId: string;
  /** The id of the new cluster, 32 hexadecimal digits. */
  clusterId: string;
  /** The index of the last entry of the old cluster that the new one has. */
  lastLogIndex: number;
  /** The members of the old cluster that are none of the new one. */
  removed: string[];
}

/** Options of `open`. */
export interface OpenOptions {
  /**
   * The name of this node in its cluster, 1 to 64 of `a-z A-Z 0-9 . _ -`. By default it is made
   * once and kept in the directory.
   */
  nodeId?: string | undefined;
  /** The address, `"host:port"`, to listen at for other nodes. Without it: no network at all. */
  listen?: string | undefined;
  /** The address at which other nodes reach this one; by default `listen`. */
  advertise?: string | undefined;
  /**
   * Addresses of members of the cluster to join. Joining again is harmless; an empty directory with
   * a `join` list never starts a cluster of its own.
   */
  join?: readonly string[] | undefined;
  /**
   * The addresses of all first nodes of the cluster, this one's too: the same list on each of them. They
   * may start in any order, and a new cluster begins once all have met.
   */
  peers?: readonly string[] | undefined;
  /** A secret that all nodes share; it encrypts and authenticates their connections. */
  secret?: string | undefined;
  /** PEM file of the authority that signed every node's certificate; instead of `secret`. */
  ca?: string | URL | undefined;
  /** PEM file of this node's certificate chain. */
  cert?: string | URL | undefined;
  /** PEM file of this node's private key. */
  key?: string | URL | undefined;
  /** Allow plain TCP beyond loopback. Anyone who reaches the port can read and write. */
  insecure?: boolean | undefined;
  /**
   * Say on the local network (multicast DNS) where this node is. Others find it there with
   * `"_quorumlite._tcp.local"` in `join`. Needs `secret`, or `ca`, `cert` and `key`, which decide who
   * belongs to the cluster.
   */
  announce?: boolean | undefined;
  /**
   * Let the command line tool attach to the running node, through a socket in its directory that only
   * this user can use; on by default.
   */
  socket?: boolean | undefined;
  /** `"voter"` by default, or `"learner"` for a copy that does not vote. */
  role?: Role | undefined;
  /**
   * A label for what fails together with this node: its machine, rack or zone. A cluster that keeps
   * its voters by itself spreads them over the labels.
   */
  failureDomain?: string | undefined;
  /**
   * How many members vote in the cluster that this node begins (3, 5, 7 or 9); others wait as
   * learners. By default all vote that are opened as voters. Changes nothing where the cluster is
   * there already: `Node.keepVoters` does.
   */
  voters?: number | undefined;
  /**
   * Milliseconds that `open` waits until the node has joined and can serve, and the default deadline of
   * every call; 10,000 by default.
   */
  timeoutMs?: number | undefined;
  /** The level of reads that do not name one; `"session"` by default. */
  consistency?: Consistency | undefined;
  /** Bytes of log after which its applied and durable part is purged; 32 MiB by default. */
  maxLogBytes?: number | undefined;
  /**
   * How often, in milliseconds, this node has all replicas hash their content and compare while it leads
   * (at least 1,000); by default never. `Status.divergence` says what was found.
   */
  checkIntervalMs?: number | undefined;
  /**
   * An SQLite file, such as a backup, with whose content an empty directory begins: a standalone database, or a new
   * cluster, whose other members join this node. A directory that has a database already stays as it is.
   */
  boot?: string | URL | undefined;
  /**
   * Has the cluster backed up to an object store or a folder while this node leads: give it to every voter.
   * `Status.backupError` and events say what fails.
   */
  backups?: Backups | undefined;
  /** Backups with whose content an empty directory begins, as with `boot`. */
  restore?: Restore | undefined;
  /** Give every INTEGER as a `bigint`, also one that a `number` could hold. */
  bigint?: boolean | undefined;
  /** Take a `Date` as a parameter, and store it so. It comes back as what is stored. */
  dates?: Dates | undefined;
  /** Gives up opening; what was begun is closed again. */
  signal?: AbortSignal | undefined;
}

/** Those of them that the synchronous drivers take. */
export type NodeOptions = Omit<OpenOptions, "bigint" | "dates" | "signal">;

/** Options of every call. */
export interface CallOptions {
  /** Milliseconds; by default the node's. */
  timeoutMs?: number | undefined;
  /** Rejects the call at once with an `AbortError`. Aborted does not mean not written. */
  signal?: AbortSignal | undefined;
}

/** Options of writes. */
export interface WriteOptions extends CallOptions {
  /**
   * An idempotency key: a text that you choose for this write and no other one. Asked for again with it,
   * within a day, from whichever process, a write that was applied is not applied again, and gives what it
   * gave first. One that failed leaves its key free.
   */
  key?: string | undefined;
}

/**
 * What a transaction does about others who write at the same time. `optimistic`: nobody waits, and its
 * commit fails where others came first with something that it should have seen. `immediate`: it waits at
 * its first statement for its turn, in which nobody else's writes are applied for up to 250 ms.
 */
export type TransactionMode = "optimistic" | "immediate";

/** Options of `transaction`; `timeoutMs` is for each of its calls, and an aborted `signal` rolls it back. */
export interface TransactionOptions extends CallOptions {
  /** How often the callback runs again after conflicts, at most; 10 by default. */
  retries?: number | undefined;
  /** It only reads, all of one state of the database. */
  readOnly?: boolean | undefined;
  /** `"optimistic"` by default. After two conflicts it is `"immediate"` by itself. */
  mode?: TransactionMode | undefined;
  /** How fresh the state is that it reads; by default the node's level. */
  consistency?: Consistency | undefined;
  /** After so many milliseconds without a statement the state is given up; 5,000 by default. */
  idleTimeoutMs?: number | undefined;
  /** The same after so many milliseconds in all; 60,000 by default. */
  totalTimeoutMs?: number | undefined;
  /**
   * An idempotency key, as that of a write. A transaction whose key has committed before is not run again: it
   * rejects with the code `CONFIG_KEY_COMMITTED`.
   */
  key?: string | undefined;
}

/** Options of `session`. */
export interface SessionOptions {
  /** How fresh its reads are, and the state at which a transaction begins; by default the node's level. */
  consistency?: Consistency | undefined;
  /** Milliseconds for each statement; by default the node's. */
  timeoutMs?: number | undefined;
  /** After so many milliseconds without a statement the state of a transaction is given up; 60,000 by default. */
  idleTimeoutMs?: number | undefined;
  /** The same after so many milliseconds in all; 300,000 by default. */
  totalTimeoutMs?: number | undefined;
  /** It sees at least this log index: the `index` of another session, on any node. */
  after?: number | undefined;
  /** A TEXT that is not UTF-8 comes with U+FFFD in it, and not as an error: in reads outside of a transaction. */
  lossyText?: boolean | undefined;
}

/** Options of `removeMember`, `demote` and `leave`. */
export interface MemberOptions extends CallOptions {
  /**
   * Also where too few of the voters that are left answer: writes then wait until a majority is there.
   */
  force?: boolean | undefined;
}

/** Options of `keepVoters`. */
export interface VoterOptions extends CallOptions {
  /** Milliseconds that a voter has to be away before it is replaced, and then to be back; 30,000 by default. */
  replaceAfterMs?: number | undefined;
  /**
   * Milliseconds after which a member that is away, and does not vote, is removed; never by default.
   */
  removeAfterMs?: number | undefined;
}

/** Options of `voidCommand`. */
export interface VoidOptions extends CallOptions {
  /** Whatever the other members say that they have applied. */
  force?: boolean | undefined;
}

/** Options of calls without a deadline of their own. */
export type SignalOptions = Pick<CallOptions, "signal">;

/** Options of `queryStream`. */
export interface StreamOptions extends QueryOptions {
  /**
   * After so many milliseconds without a request for rows the stream ends (`Busy`): while it is open, the
   * database's log cannot be cut.
   */
  idleTimeoutMs?: number | undefined;
}

/** Options of `query`. */
export interface QueryOptions extends CallOptions {
  /** How fresh the answer must be; by default the node's level. */
  consistency?: Consistency | undefined;
  /** No answer (`Unavailable`) if the data of this node is older than so many milliseconds. */
  maxStalenessMs?: number | undefined;
}
