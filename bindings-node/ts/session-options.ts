/** Validates the options of a session. */

import * as check from "./arguments.js";
import type { NativeNode, NativeSessionOptions } from "./native.js";
import type { Consistency } from "./types.js";

/** The `consistency` that the application passed when it opened each node, if any. */
export const chosenConsistency = new WeakMap<NativeNode, Consistency | undefined>();

export function sessionOptions(options: unknown): NativeSessionOptions {
  const names = [
    "consistency",
    "timeoutMs",
    "idleTimeoutMs",
    "totalTimeoutMs",
    "after",
    "lossyText",
    "transactionMode",
    "busyTimeoutMs",
  ] as const;
  const o = check.options(options, "session", names);
  return {
    consistency: check.optional(o.consistency, "consistency", check.text),
    timeout: check.duration(o.timeoutMs, "timeoutMs"),
    idleTimeout: check.duration(o.idleTimeoutMs, "idleTimeoutMs"),
    totalTimeout: check.duration(o.totalTimeoutMs, "totalTimeoutMs"),
    after: check.optional(o.after, "after", check.logIndex),
    lossyText: check.optional(o.lossyText, "lossyText", check.boolean),
    transactionMode: check.optional(o.transactionMode, "transactionMode", check.text),
    busyTimeout: check.duration(o.busyTimeoutMs, "busyTimeoutMs"),
  };
}
