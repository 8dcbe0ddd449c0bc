/** `SessionPool`: the connections of Kysely, Drizzle and Prisma, none of which retries after a conflict. */

import { QuorumliteError } from "./errors.js";
import { contextOf } from "./context.js";
import type { Database } from "./database.js";
import { inOrder } from "./order.js";
import { type Soon, hasFailed, isPromise } from "./outcome.js";
import type { Session } from "./session.js";
import type { SessionOptions } from "./types.js";

/** A day, the longest duration that an option accepts. */
const STANDALONE_BUSY_TIMEOUT_MS = 86_400_000;
/** In a cluster the wait is shorter, because it can depend on nodes that are unreachable. */
const CLUSTER_BUSY_TIMEOUT_MS = 60_000;
const MAX_IDLE = 16;

/** Runs `work` with a session. */
export type Within = <T>(work: (session: Session) => Soon<T>) => Promise<T>;

/** Lends any number of sessions. The last one returned is the next one lent. */
export class SessionPool {
  readonly #database: Database;
  readonly #options: SessionOptions;
  readonly #idle: Session[] = [];
  /**
   * The session that has temporary objects. While it exists, all statements use it: elsewhere, a
   * temporary table's name could resolve to a replicated table.
   */
  #only: Session | undefined;
  readonly #waiting: (() => void)[] = [];

  /**
   * On SQLite these libraries queue transactions for one connection, so a burst neither conflicts
   * nor times out, and reads see every write. The defaults here have the same effect.
   */
  constructor(database: Database, options: SessionOptions = {}) {
    const status = contextOf(database).native.status();
    const isCluster = !hasFailed(status) && Boolean(status.address);
    const wait = isCluster ? CLUSTER_BUSY_TIMEOUT_MS : STANDALONE_BUSY_TIMEOUT_MS;
    this.#database = database;
    this.#options = {
      ...options,
      lossyText: options.lossyText ?? true,
      transactionMode: options.transactionMode ?? "immediate",
      busyTimeoutMs: options.busyTimeoutMs ?? wait,
    };
  }

  /** A session with the pool's options, which the caller closes. */
  create(): Session {
    return this.#database.session(this.#options);
  }

  acquire(): Soon<Session> {
    return this.#only === undefined ? (this.#idle.pop() ?? this.create()) : this.#acquireOnly();
  }

  async #acquireOnly(): Promise<Session> {
    while (this.#only !== undefined) {
      const place = this.#idle.indexOf(this.#only);
      if (place >= 0) return this.#idle.splice(place, 1)[0] as Session;
      await new Promise<void>((wake) => this.#waiting.push(wake));
    }
    return this.#idle.pop() ?? this.create();
  }

  /**
   * Takes a session back. Returns false if that has discarded its transaction or its temporary
   * objects. `isAbandoned` is for a caller that has just read `inTransaction`.
   */
  release(session: Session, isAbandoned = session.inTransaction): Soon<boolean> {
    // The next user's writes must not join an abandoned transaction.
    if (isAbandoned || !session.hasTemporary) return this.#put(session, isAbandoned, false);
    return holdsTemporary(session).then((hasTemporary) => this.#put(session, false, hasTemporary));
  }

  #put(session: Session, isAbandoned: boolean, hasTemporary: boolean): Soon<boolean> {
    if (this.#only === session) this.#only = undefined;
    const isKept = !isAbandoned && !(hasTemporary && this.#only !== undefined);
    if (isKept && hasTemporary) this.#only = session;
    if (isKept) this.#idle.push(session);
    if (this.#idle.length > MAX_IDLE && !this.#only) void this.#idle.shift()?.close();
    if (this.#waiting.length > 0) for (const wake of this.#waiting.splice(0)) wake();
    return isKept || session.close().then(() => false);
  }

  async closeIdle(): Promise<void> {
    this.#only = undefined;
    await Promise.all(this.#idle.splice(0).map((session) => session.close()));
  }

  /** For statements outside a transaction. */
  readonly alone: Within = async (work) => {
    const lent = this.acquire();
    const session = isPromise(lent) ? await lent : lent;
    let result;
    try {
      result = await work(session);
    } catch (e) {
      await this.release(session);
      throw e;
    }
    if (await this.release(session)) return result;
    throw new TypeError(
      "the next statement may use another connection, without this transaction or temporary " +
        "object: use the library's transaction()",
    );
  };

  /** Begins a transaction. Its statements go through `within`. `end` rolls back unless it has committed. */
  async begin(sql: string): Promise<{ session: Session; within: Within; end(): Promise<unknown> }> {
    const [session, next] = [await this.acquire(), inOrder()];
    let ended: Promise<unknown> | undefined;
    const end = () => (ended ??= next(async () => this.release(session)));
    await session.execute(sql).catch(async (e: unknown) => {
      await end();
      throw e;
    });
    const within: Within = async (work) => {
      // By then, the session may be in the transaction of its next user.
      const isLate = ended !== undefined;
      return next(() => {
        checkInTransaction(!isLate && session.inTransaction);
        return work(session);
      });
    };
    return { session, within, end };
  }
}

/** `hasTemporary` stays true after the objects are dropped. */
function holdsTemporary(session: Session): Promise<boolean> {
  return session.execute("SELECT 1 FROM temp.sqlite_schema LIMIT 1").then(
    ({ rows }) => rows.length > 0,
    () => true,
  );
}

/** Some errors end the transaction. If the application catches one, later statements must not autocommit. */
export function checkInTransaction(isOpen: boolean): void {
  if (isOpen) return;
  throw new QuorumliteError({
    kind: "Config",
    code: "CONFIG_TRANSACTION_OVER",
    message: "the transaction has ended or was rolled back by an error: begin a new one",
    retryable: false,
    maybeApplied: false,
    leader: null,
    sqliteCode: null,
  });
}
