/** `SQLTagStore`: statements as tagged templates, whose values become parameters. */

import type { DatabaseSync } from "./database.js";
import { coded, invalidType } from "./errors.js";
import { type StatementSync, parameterCount } from "./statement.js";
import type { SQLInputValue } from "./types.js";

type Template = [strings: TemplateStringsArray, ...values: SQLInputValue[]];

/** Keeps the statements that were used last; created by `database.createTagStore`. */
export class SQLTagStore {
  readonly db: DatabaseSync;
  /** How many statements it keeps at most. */
  readonly capacity: number;
  /** In least recently used order. */
  readonly #statements = new Map<string, StatementSync>();

  constructor(db: DatabaseSync, capacity: number) {
    this.db = db;
    this.capacity = capacity;
  }

  /** How many it keeps now. */
  get size(): number {
    return this.#statements.size;
  }

  /** As `statement.run`; likewise for the methods below. */
  run(...[strings, ...values]: Template): ReturnType<StatementSync["run"]> {
    return this.#statement(strings).run({}, ...values);
  }

  get(...[strings, ...values]: Template): ReturnType<StatementSync["get"]> {
    return this.#statement(strings).get({}, ...values);
  }

  all(...[strings, ...values]: Template): ReturnType<StatementSync["all"]> {
    return this.#statement(strings).all({}, ...values);
  }

  iterate(...[strings, ...values]: Template): ReturnType<StatementSync["iterate"]> {
    return this.#statement(strings).iterate({}, ...values);
  }

  /** Forgets all statements. */
  clear(): void {
    this.#statements.clear();
  }

  #statement(strings: TemplateStringsArray): StatementSync {
    if (!Array.isArray(strings)) throw invalidType("strings", "those of a template", strings);
    const sql = strings.join("?");
    const statement = this.#statements.get(sql) ?? this.db.prepare(sql);
    if (parameterCount(statement) !== strings.length - 1) {
      const message = "a template must have one parameter for each of its ${} values";
      throw coded(new TypeError(message), "ERR_INVALID_ARG_VALUE");
    }
    this.#statements.delete(sql);
    this.#statements.set(sql, statement);
    for (const oldest of this.#statements.keys()) {
      if (this.size <= this.capacity) break;
      this.#statements.delete(oldest);
    }
    return statement;
  }
}
