/**
 * `QuorumliteAdapter`: Kysely's SQLite adapter with multiple connections and a real migration lock,
 * because every process in a cluster migrates at startup.
 *
 * The lock is a lease, so a dead process loses it. `is_locked` in Kysely's table holds the expiry
 * in seconds of the log's clock. A new holder writes a later expiry, which lets the old holder
 * detect the takeover.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { SqliteAdapter } from "kysely";
import type { Node } from "../node.js";
import { quoted } from "./driver.mjs";

const LEASE_SECONDS = 60;
const RENEW_MS = 10_000;
const POLL_MS = 200;

interface Lock {
  lockTable: string;
  lockRowId: string;
}

/** Runs its statements directly on the node, outside the migration's transactions. */
class Lease {
  readonly #node: Node;
  readonly #lock: Lock;
  readonly #released = new AbortController();
  /** Undefined if it is not held. */
  #end: number | undefined;
  #renewing: Promise<void> | undefined;

  constructor(node: Node, lock: Lock) {
    this.#node = node;
    this.#lock = lock;
  }

  async take(): Promise<void> {
    const later = `unixepoch() + ${LEASE_SECONDS}`;
    while ((this.#end = await this.#set(later, "is_locked < unixepoch()")) === undefined) {
      await sleep(POLL_MS);
    }
    this.#renewing = this.#renew(later);
  }

  async #renew(later: string): Promise<void> {
    const { signal } = this.#released;
    while (this.#end !== undefined) {
      if (await sleep(RENEW_MS, false, { signal, ref: false }).catch(() => true)) return;
      // Without a leader it is tried again in the next round.
      this.#end = await this.#set(later, `is_locked = ${this.#end}`).catch(() => this.#end);
    }
  }

  async release(): Promise<void> {
    this.#released.abort();
    await this.#renewing;
    if (this.#end !== undefined && (await this.#set("0", `is_locked = ${this.#end}`)) === 0) return;
    throw new Error(
      `the lock for migrations could not be renewed for ${LEASE_SECONDS} seconds, and another ` +
        "process may have migrated at the same time: check the schema",
    );
  }

  /** Returns the written value; undefined if the condition did not hold. */
  async #set(value: string, condition: string): Promise<number | undefined> {
    const { rows } = await this.#node.execute(
      `UPDATE ${quoted(this.#lock.lockTable)} SET is_locked = ${value} ` +
        `WHERE id = ? AND ${condition} RETURNING is_locked`,
      [this.#lock.lockRowId],
    );
    return rows[0] && Number(rows[0].is_locked);
  }
}

/** The adapter of `QuorumliteDialect`. */
export class QuorumliteAdapter extends SqliteAdapter {
  readonly #node: () => Node;
  /** By the `db` of each migrator, which is bound to its connection. */
  readonly #leases = new WeakMap<object, Lease>();

  constructor(node: () => Node) {
    super();
    this.#node = node;
  }

  get supportsMultipleConnections(): boolean {
    return true;
  }

  override async acquireMigrationLock(db: object, lock: Lock): Promise<void> {
    const lease = new Lease(this.#node(), lock);
    await lease.take();
    this.#leases.set(db, lease);
  }

  /** Kysely calls this even if the lock was not acquired. */
  override async releaseMigrationLock(db: object): Promise<void> {
    await this.#leases.get(db)?.release();
  }
}
