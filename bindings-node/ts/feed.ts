/** `Feed`: a consumer of a change feed. */

import * as check from "./arguments.js";
import type { Change, Commit } from "./changes.js";
import { registerNames } from "./errors.js";
import { type NativeCommit, type NativeFeed, type NativeNode, native } from "./native.js";
import { call, unwrap } from "./outcome.js";
import { toObject } from "./rows.js";
import { Subscription } from "./subscription.js";
import type { Row, SignalOptions } from "./types.js";

registerNames(["maxBytes", "ackStatement"]);

const checkPosition = check.wholeNumber("the position of a commit");

/**
 * A consumer from `node.feed`. One consumer of a feed is active in the cluster; the others wait in
 * `next` until it closes or its process dies. Nothing is acknowledged automatically.
 *
 * `next` rejects with `CONFIG_FEED_LOST` once the feed has discarded its changes, and with
 * `CONFIG_FEED_UNKNOWN` once it is dropped. After `CONFLICT_FEED`, discard the unacknowledged
 * commits: another consumer may have processed them.
 */
export class Feed<R = Row> extends Subscription<Commit<R>> {
  readonly #native: NativeFeed;

  /** @internal */
  constructor(feed: NativeFeed, node: NativeNode, signal: AbortSignal | undefined) {
    const next = async (timeout: number | undefined) => {
      const commit = unwrap(await feed.next(timeout));
      return commit && toCommit<R>(commit);
    };
    super({ node, next, close: async () => void unwrap(await feed.close()) }, signal);
    this.#native = feed;
  }

  /**
   * Durably acknowledges all commits up to `position`. Repeating it does nothing.
   *
   * @throws {@link QuorumliteError} `CONFLICT_FEED` if this consumer is not the active one; `CONFIG_FEED`
   * if the feed has not reached `position`; `Closed` after `close` or an abort.
   */
  async ack(position: number, options?: SignalOptions): Promise<void> {
    checkPosition(position, "position");
    const signal = check.signalOption(options, "ack");
    await call(signal, (cancel) => this.#native.ack(position, cancel));
  }

  /**
   * Returns SQL that acknowledges all commits up to `position`. The other writes of its batch or
   * transaction take effect exactly once, because it fails with `CONFLICT_FEED` if this consumer is
   * no longer active or `position` is already acknowledged.
   *
   * @throws {@link QuorumliteError}
   * - `Conflict` if this consumer is a standby (`CONFLICT_FEED`).
   * - `Closed` if this consumer is closed.
   */
  ackStatement(position: number): string {
    return unwrap(this.#native.ackStatement(checkPosition(position, "position")));
  }
}

function toCommit<R>(from: NativeCommit): Commit<R> {
  let names: string[] = [];
  const changes = from.changes.map(({ columns, ...change }) => {
    names = columns ?? names;
    const before = change.before && toObject(names, change.before);
    const after = change.after && toObject(names, change.after);
    return { ...change, before, after } as Change<R>;
  });
  return { ...from, time: new Date(from.time), changes };
}

function checkWebhook(v: unknown, name: string) {
  const o = check.options(v, name, ["url", "credential", "format"]);
  return {
    url: check.url(o.url, `${name}.url`),
    credential: check.optional(o.credential, `${name}.credential`, check.text),
    format: check.optional(o.format, `${name}.format`, check.text),
  };
}

function checkNames(v: unknown, name: string): string[] {
  if (!Array.isArray(v)) {
    throw new TypeError(`${name} must be an array of names, not ${check.describe(v)}`);
  }
  return Array.from(v, (each: unknown) => check.text(each, `each name in ${name}`));
}

/** Validates the options and creates a feed. */
export async function createFeed(node: NativeNode, name: string, options: unknown): Promise<void> {
  const names = [
    "tables",
    "snapshot",
    "maxBytes",
    "webhook",
    "databases",
    "lossy",
    "signal",
  ] as const;
  const o = check.options(options, "createFeed", names);
  const checked = {
    tables: check.optional(o.tables, "tables", checkNames),
    snapshot: check.optional(o.snapshot, "snapshot", check.boolean),
    maxBytes: check.optional(o.maxBytes, "maxBytes", check.bytes),
    webhook: check.optional(o.webhook, "webhook", checkWebhook),
    databases: check.optional(o.databases, "databases", checkNames),
    lossy: check.optional(o.lossy, "lossy", check.boolean),
  };
  await call(check.signal(o.signal), (cancel) => native.createFeed(node, name, checked, cancel));
}

/** Opens a consumer; `signal` closes it. */
export async function openFeed<R>(
  node: NativeNode,
  name: string,
  signal: AbortSignal | undefined,
): Promise<Feed<R>> {
  const feed = await call(
    signal,
    (cancel) => native.openFeed(node, name, cancel),
    (late) => void late.close(),
  );
  return new Feed<R>(feed, node, signal);
}
