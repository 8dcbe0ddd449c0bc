/** `Outbox`: writes that wait on this node's disk until the cluster can take them. */

import * as check from "./arguments.js";
import { QuorumliteError, registerNames } from "./errors.js";
import type { NativeOutboxRow } from "./native-types.js";
import { type NativeNode, native } from "./native.js";
import { call, unwrap } from "./outcome.js";
import { toObject } from "./rows.js";
import type { Bindable, CallOptions, Dates, Row, Sql, Statement, Value } from "./types.js";

registerNames(["applyAgain"]);

/**
 * A row that a rejected write changed on the device. An UPDATE has the key and the columns that it
 * assigned.
 */
export interface OutboxRow {
  /** The name of its table. */
  readonly table: string;
  /** The names of the columns that identify the row. */
  readonly key: string[];
  /** The row on the device before the write; null for an insert. */
  readonly seen: Row | null;
  /** The row on the device after the write; null for a delete. */
  readonly wanted: Row | null;
  /** The confirmed row when `rejected` was called; null if there was none. */
  readonly found: Row | null;
}

/** A pending or rejected write of an `Outbox`. */
export interface OutboxWrite {
  /** The ID that `add` returned. IDs increase, with gaps. */
  readonly id: number;
  /** The name of its database. */
  readonly database: string;
  /** The statements, which are applied atomically. */
  readonly statements: [sql: string, params: Value[] | { [name: string]: Value }][];
  /** Why the write was rejected, if it was. */
  readonly error: QuorumliteError | null;
  /** When it was added, in milliseconds since 1970 by this node's clock; 0 if 0.3 stored it. */
  readonly addedAtMs: number;
  /** When this node learned of the rejection, in the same unit. */
  readonly rejectedAtMs: number | null;
  /** The rows that it changed. Empty while it is pending, on a member, and if 0.4 stored it. */
  readonly rows: OutboxRow[];
}

/**
 * Writes that survive restarts and any time offline, from `node.outbox`.
 *
 * While the node is open, it sends them in call order. Each is applied exactly once, or is listed
 * by `rejected`. On a dial-out replica, reads show the pending writes. Each change causes
 * an `outbox_changed` event.
 */
export interface Outbox {
  /**
   * Adds a write, and returns its ID once it is on this node's disk. Needs no network.
   *
   * @throws {@link QuorumliteError}
   * - As for `execute`, if the write fails on a dial-out replica's own copy, or does not compile on
   *   a member. Nothing is stored then.
   * - `Unavailable` if the disk is full or has failed (`DISK_ERROR`).
   * @example
   * ```ts
   * await node.outbox.add("INSERT INTO person(name) VALUES (?)", ["ann"]);
   * console.log((await node.outbox.pending()).length, "writes are waiting");
   * ```
   */
  add<P extends object = object>(sql: string | Sql, params?: Bindable<P> | null): Promise<number>;

  /**
   * Like `add`, for several statements that are applied or rejected together.
   *
   * @throws {@link QuorumliteError}
   * - `Config` if there is no statement (`CONFIG_INVALID`).
   * - Other kinds as for `add`.
   */
  addBatch(statements: Iterable<Statement> & object): Promise<number>;

  /**
   * The writes without a known outcome, oldest first. An applied one stays until its commit arrives.
   *
   * @throws {@link QuorumliteError} `Unavailable` if the outbox cannot be read (`DISK_ERROR`).
   */
  pending(): Promise<OutboxWrite[]>;

  /**
   * The rejected writes, oldest first. They stay on disk until they are dismissed.
   *
   * @throws {@link QuorumliteError} `Unavailable` if the outbox cannot be read (`DISK_ERROR`).
   */
  rejected(): Promise<OutboxWrite[]>;

  /**
   * Deletes a rejected write, if it exists.
   *
   * @throws {@link QuorumliteError} `Config` if the write is pending.
   */
  dismiss(id: number): Promise<void>;

  /**
   * Replaces a rejected write with a new pending one, and returns its ID. Needs no network.
   *
   * The new write sets only the columns in which `wanted` differs from `seen`, and repeats the
   * additions, inserts and deletes. A write without `rows` runs its SQL again. After an error, the
   * rejected write stays.
   *
   * @throws {@link QuorumliteError}
   * - `Config` if no rejected write has this ID (`CONFIG_INVALID`).
   * - `Conflict` if a row that it updates is gone (`OUTBOX_CONFLICT`).
   * - Other kinds as for `add`.
   */
  applyAgain(id: number): Promise<number>;

  /**
   * Waits until every write that is pending now has been applied or rejected.
   *
   * @throws {@link QuorumliteError} `Timeout` if some are still pending, which does not cancel them.
   */
  flush(options?: CallOptions): Promise<void>;
}

export function outboxOf(node: NativeNode, dates: Dates | undefined): Outbox {
  const list = async (rejected: boolean) =>
    unwrap(await native.outboxList(node, rejected)).map(({ failure, rows, ...write }) => ({
      ...write,
      error: failure ? new QuorumliteError(failure) : null,
      rows: rows.map(toOutboxRow),
    }));
  return {
    async add(sql, params) {
      const statement = check.statement(sql, params, dates);
      return unwrap(await native.outboxAdd(node, [statement]));
    },
    async addBatch(statements) {
      const batch = check.statements(statements, dates);
      return unwrap(await native.outboxAdd(node, batch));
    },
    pending: () => list(false),
    rejected: () => list(true),
    async dismiss(id) {
      unwrap(await native.outboxDismiss(node, check.writeId(id, "id")));
    },
    async applyAgain(id) {
      return unwrap(await native.outboxApplyAgain(node, check.writeId(id, "id")));
    },
    async flush(options) {
      const { timeout, signal } = check.callOptions(options, "flush");
      await call(signal, (cancel) => native.outboxFlush(node, timeout, cancel));
    },
  };
}

function toOutboxRow({ table, key, columns, seen, wanted, found }: NativeOutboxRow): OutboxRow {
  const byColumn = (values: Value[] | null) => values && toObject(columns, values);
  return { table, key, seen: byColumn(seen), wanted: byColumn(wanted), found: byColumn(found) };
}
