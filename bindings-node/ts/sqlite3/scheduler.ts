/**
 * `Scheduler`: runs the calls of one database, one at a time, and delivers their callbacks.
 *
 * Calls run in order, with one exception that sqlite3 has too. An exclusive call waits for the calls
 * made by the callbacks of earlier parallel calls. Programs rely on this when they write from the
 * callback of a query although `close()` is already queued.
 */

import { AsyncResource } from "node:async_hooks";
import type { EventEmitter } from "node:events";
import { setImmediate } from "node:timers/promises";
import { translate } from "./errors.js";

/** An error-first callback. */
export type Callback<This = unknown, Results extends unknown[] = []> = (
  this: This,
  error: Error | null,
  ...results: Results
) => void;

/** `statement` is a call on a prepared statement, whose callback can always continue that statement first. */
export type CallKind = "exclusive" | "query" | "statement";

/** Resolves to the results for the callback, or to null to skip the callback. */
export type Work = () => Promise<unknown[] | null>;

interface Call {
  owner: EventEmitter;
  callback: Function | undefined;
  work: Work;
  /** Preserves the caller's `AsyncLocalStorage` context. */
  context: AsyncResource;
}

/** An exclusive call, or consecutive parallel calls. */
interface Group {
  exclusive: boolean;
  calls: Call[];
  next?: Group;
}

/** The queue of one database. */
export class Scheduler {
  /** Makes every new call exclusive. */
  serialized = false;
  #running: Group | undefined;
  #last: Group | undefined;
  #call: Call | undefined;
  #threw = false;
  #inCallback = false;

  /** Queues `work`. Without a callback, `owner` emits its error. */
  add(kind: CallKind, owner: EventEmitter, callback: Function | undefined, work: Work): void {
    const call = { owner, callback, work, context: new AsyncResource("sqlite3") };
    const [running, last] = [this.#running, this.#last];
    const exclusive = kind === "exclusive" || (this.serialized && last !== undefined);
    const continues = kind === "statement" && owner === this.#call?.owner;
    if (running && this.#inCallback && (continues || !(exclusive || running.exclusive))) {
      running.calls.push(call);
    } else if (last && !last.exclusive && !exclusive) {
      last.calls.push(call);
    } else {
      this.#last = { exclusive, calls: [call] };
      if (last) last.next = this.#last;
      else {
        this.#running = this.#last;
        queueMicrotask(() => void this.#drain());
      }
    }
  }

  /** Runs application code for the current call. Its exception is uncaught, and the queue continues. */
  notify(code: () => unknown): void {
    this.#inCallback = true;
    try {
      this.#call?.context.runInAsyncScope(code);
    } catch (error) {
      process.nextTick(() => {
        throw error;
      });
      this.#threw = true;
    }
    this.#inCallback = false;
  }

  /** Like `notify`, for an exclusive call. The calls that `code` makes precede all queued ones. */
  notifyFirst(code: () => unknown): void {
    const [queued, last] = [this.#running?.next, this.#last];
    this.#last = this.#running;
    this.notify(code);
    if (queued && this.#last) [this.#last.next, this.#last] = [queued, last];
  }

  async #drain(): Promise<void> {
    for (; this.#running; this.#running = this.#running.next) {
      const { calls } = this.#running;
      while (calls.length > 0) {
        for (const call of calls.splice(0)) await this.#run(call);
      }
    }
    this.#last = this.#call = undefined;
  }

  async #run(call: Call): Promise<void> {
    const { owner, callback, work } = (this.#call = call);
    try {
      const results = await work();
      if (results && callback) this.notify(() => callback.call(owner, null, ...results));
    } catch (e) {
      const error = translate(e);
      this.notify(() => (callback ? callback.call(owner, error) : owner.emit("error", error)));
    }
    // An uncaught exception must end the process before a queued COMMIT can start.
    if (this.#threw) await setImmediate();
    this.#threw = false;
  }
}
