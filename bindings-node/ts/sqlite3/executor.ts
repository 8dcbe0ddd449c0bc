/** `Executor`: runs the SQL of one open database without blocking the event loop. */

import type { EventEmitter } from "node:events";
import { real } from "../arguments.js";
import type { Connection } from "../blocking/connection.js";
import { bindable, literal, withParameters } from "../blocking/text.js";
import { type Plain, native } from "../native.js";
import { type Session, executeUnlimited, queryBatches, toSession } from "../session.js";
import type { Row } from "../types.js";
import { withNumbers } from "./values.js";

/** What the text of a statement determines, whatever the schema. */
export interface Parsed {
  /** The first statement; empty if there is none. */
  sql: string;
  parameters: readonly (string | null)[];
  /** The SQL and parameter names that are sent to the core. */
  text: string;
  names: string[] | null;
}

/** Shared by all databases, because Sequelize opens one for each transaction. */
const cache = new Map<string, Parsed>();
const MAX_CACHED = 512;
const MAX_CACHED_LENGTH = 4096;

/** SQL that certainly only reads. An interrupted write would have an unknown outcome. */
const QUERY = /^(select\b|with\b(?![^]*\b(insert|update|delete|replace)\b))/i;

function params({ names }: Parsed, values: Plain[]): unknown {
  const typed = values.map((value) => (typeof value === "number" ? real(value) : value));
  return names ? Object.fromEntries(names.map((name, i) => [name, typed[i]])) : typed;
}

/** The asynchronous side of a connection. Its caller runs one statement at a time. */
export class Executor {
  readonly connection: Connection;
  readonly session: Session;
  readonly #events: EventEmitter;
  #interruption = new AbortController();

  /** `events` emits `trace` and `profile`. */
  constructor(connection: Connection, events: EventEmitter) {
    this.connection = connection;
    this.session = toSession(connection.native.asynchronous(), undefined);
    this.#events = events;
  }

  /** Finds the parameters. Only with `validate` is invalid SQL certain to fail here. */
  async parse(source: string, validate: boolean): Promise<Parsed> {
    const cached = validate ? undefined : cache.get(source);
    if (cached) return cached;
    const [sql = ""] = native.splitScript(source);
    if (sql === "" || (!validate && native.splitAtParameters(sql).length === 1)) {
      return { sql, parameters: [], text: sql, names: null };
    }
    const { parameters } = await this.session.describe(sql);
    const [text, names] = bindable(sql, parameters);
    const parsed = { sql, parameters, text, names };
    if (cache.size >= MAX_CACHED) cache.clear();
    if (source.length <= MAX_CACHED_LENGTH) cache.set(source, parsed);
    return parsed;
  }

  /** Returns all rows. With `firstOnly`, a SELECT may stop after one. */
  async rows(parsed: Parsed, values: Plain[], firstOnly = false): Promise<Row[]> {
    const text = (firstOnly && native.firstRowOnly(parsed.text)) || parsed.text;
    const result = await this.#run(parsed, values, (signal) =>
      executeUnlimited(this.session, text, params(parsed, values), signal),
    );
    return result?.rows.map(withNumbers) ?? [];
  }

  /** Visits the rows of a result of any size. */
  each(parsed: Parsed, values: Plain[], visit: (row: Row) => void): Promise<void> {
    return this.#run(parsed, values, async (signal) => {
      const batches = queryBatches<Row>(this.session, parsed.text, params(parsed, values), signal);
      for await (const rows of batches) for (const row of rows) visit(withNumbers(row));
    });
  }

  /** Runs statements in order until one fails. */
  async script(text: string): Promise<void> {
    for (const sql of native.splitScript(text)) {
      await this.rows({ sql, parameters: [], text: sql, names: null }, []);
    }
  }

  interrupt(): void {
    this.#interruption.abort();
    this.#interruption = new AbortController();
  }

  async close(): Promise<void> {
    await this.session.close();
    this.connection.close();
  }

  async #run<T>(
    { sql }: Parsed,
    values: Plain[],
    work: (signal: AbortSignal | undefined) => Promise<T>,
  ): Promise<T | undefined> {
    if (sql === "") return undefined;
    this.#emit("trace", () => [withParameters(sql, (i) => literal(values[i] ?? null))]);
    const start = performance.now();
    // Aborting a statement would roll back its transaction, which SQLite does not do for a read.
    const interruptible = QUERY.test(sql) && !this.session.inTransaction;
    const result = await work(interruptible ? this.#interruption.signal : undefined);
    this.#emit("profile", () => [sql, Math.round(performance.now() - start)]);
    return result;
  }

  /** A listener's exception must not look like a failure of the statement. */
  #emit(name: string, args: () => unknown[]): void {
    const events = this.#events;
    if (events.listenerCount(name) > 0) queueMicrotask(() => events.emit(name, ...args()));
  }
}
