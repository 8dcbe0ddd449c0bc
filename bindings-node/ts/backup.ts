/** Connects backups and loads to the application's streams. */

import * as check from "./arguments.js";
import { AbortError } from "./errors.js";
import { type NativeNode, native } from "./native.js";
import { call, onAbort, unwrap } from "./outcome.js";
import type { BackupOptions, BackupSummary, BackupTarget } from "./types.js";

/** Implements `Node.backup`. */
export async function backup(
  node: NativeNode,
  to: string | URL | BackupTarget,
  options: BackupOptions | undefined,
): Promise<BackupSummary> {
  const isStream = typeof to === "object" && to !== null && ("write" in to || "getWriter" in to);
  const path = isStream ? undefined : check.path(to, "path");
  const { given: o, native: checked, signal } = check.backupOptions(options, "backup");
  if (o.progress !== undefined && typeof o.progress !== "function") {
    throw new TypeError(`progress must be a function, not ${check.describe(o.progress)}`);
  }
  const onProgress = options?.progress;
  const steps = unwrap(native.beginBackup(node, path, checked));
  let sink: Sink | undefined;
  try {
    sink = isStream ? sinkOf(to) : undefined;
    for (;;) {
      const { chunk, progress, done } = await call(signal, (cancel) => steps.next(cancel));
      if (done) return done;
      if (progress) onProgress?.(progress);
      if (chunk && sink) await abortable(signal, sink.write(chunk));
    }
  } finally {
    steps.close();
    sink?.release();
  }
}

interface Sink {
  write(chunk: Uint8Array): Promise<void>;
  release(): void;
}

function sinkOf(to: BackupTarget): Sink {
  if ("getWriter" in to) {
    const writer = to.getWriter();
    return { write: (chunk) => writer.write(chunk), release: () => writer.releaseLock() };
  }
  // An unhandled `error` event would end the process, and a failed stream may emit it late.
  let failure: Error | undefined;
  const failed = (error: Error) => (failure ??= error);
  to.on("error", failed);
  return {
    write: (chunk) =>
      new Promise((resolve, reject) => {
        if (failure) return reject(failure);
        to.write(chunk, (error) => (error ? reject(failed(error)) : resolve()));
      }),
    release: () => failure ?? to.off("error", failed),
  };
}

/** Implements `Node.load` for a stream. */
export async function upload(
  node: NativeNode,
  from: AsyncIterable<Uint8Array>,
  key: string | undefined,
  signal: AbortSignal | undefined,
): Promise<BackupSummary> {
  const received = native.beginLoad(node);
  const receive = async () => {
    for await (const chunk of from) {
      if (!ArrayBuffer.isView(chunk)) {
        throw new TypeError(`the stream must yield bytes, not ${check.describe(chunk)}`);
      }
      const bytes = new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength);
      if (bytes.length > 0) await call(signal, (cancel) => received.write(bytes, cancel));
    }
  };
  try {
    await abortable(signal, receive());
    return await call(signal, (cancel) => received.finish(key, cancel));
  } finally {
    received.close();
  }
}

/** Waits for a stream, which may never answer, until `signal` is aborted. */
function abortable(signal: AbortSignal | undefined, work: Promise<void>): Promise<void> {
  if (signal === undefined) return work;
  return new Promise((resolve, reject) => {
    const abort = () => reject(new AbortError(signal.reason));
    void work.then(resolve, reject).finally(onAbort(signal, abort));
    if (signal.aborted) abort();
  });
}
