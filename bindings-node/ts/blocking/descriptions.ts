/**
 * `Descriptions`: what the core has said of statements, for as long as the schema stays. Kysely, Drizzle and Knex prepare each
 * statement anew, and to describe one takes thirty times as long as a small read.
 */

import type { NativeNode } from "../native.js";
import type { StatementInfo, Value } from "../types.js";

const KEPT = 512;
const LONGEST = 16_384;
/** What others are depends on the session, too. */
const ORDINARY = /^\s*(SELECT|INSERT|UPDATE|DELETE|REPLACE|WITH)\b/i;
const VERSION = "SELECT schema_version FROM pragma_schema_version";

/** See the module's documentation. */
export class Descriptions {
  readonly #node: NativeNode;
  readonly #all = new Map<string, StatementInfo>();
  #version: Value | undefined;

  constructor(node: NativeNode) {
    this.#node = node;
  }

  /** That of `sql`, without a transaction and temporary tables; `describe` asks the core. */
  of(sql: string, describe: () => StatementInfo): StatementInfo {
    if (sql.length > LONGEST || !ORDINARY.test(sql)) return describe();
    const version = this.#node.queryNow(VERSION, [null, []], undefined).value?.rows[0]?.[0];
    if (version === undefined || version !== this.#version) this.forget();
    this.#version = version;
    let info = this.#all.get(sql);
    if (info === undefined) {
      if (this.#all.size >= KEPT) this.forget();
      this.#all.set(sql, (info = describe()));
    }
    return info;
  }

  forget(): void {
    this.#all.clear();
  }
}
