// Server-sent events over `fetch`, because `EventSource` can send neither a token nor a body.

import { createParser, type EventSourceMessage } from "eventsource-parser";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { sleep } from "../hooks";
import { ApiError, request } from "./http";
import { errorOf } from "./sql";

const RECONNECT_MS = 1000;

export interface StreamState {
  open: boolean;
  error?: Error;
}

/** Passes events to the handler of their name while `source` is set, and resumes after interruptions. */
export function useStream(
  source: { path: string; body?: unknown } | undefined,
  handlers: Record<string, (data: never) => void>,
): StreamState {
  const [state, setState] = useState<StreamState>({ open: false });
  const headers = useRef<Record<string, string>>({}).current;

  useLayoutEffect(() => {
    if (!source) return;
    const { path, body } = source;
    const controller = new AbortController();
    const { signal } = controller;

    function onEvent({ id, event = "message", data }: EventSourceMessage) {
      if (id) headers["Last-Event-ID"] = id;
      const content = JSON.parse(data);
      setState({ open: true, error: errorOf(content) });
      handlers[event]?.(content as never);
    }

    async function read() {
      const response = await request(body ? "POST" : "GET", path, { body, headers, signal });
      const chunks = response.body!.pipeThrough(new TextDecoderStream()).getReader();
      const parser = createParser({ onEvent });
      setState({ open: true });
      for (;;) {
        const { done, value } = await chunks.read();
        if (done || signal.aborted) return;
        // All events of a chunk are handled before the page renders again.
        parser.feed(value);
      }
    }

    async function run() {
      while (!signal.aborted) {
        const error = await read().then(
          () => undefined,
          (error: Error) => error,
        );
        if (signal.aborted) return;
        const permanent = error instanceof ApiError && error.status! < 500;
        setState((old) => ({ open: false, error: error instanceof ApiError ? error : old.error }));
        if (permanent) return;
        await sleep(RECONNECT_MS);
      }
    }

    void run();
    return () => controller.abort();
  }, [JSON.stringify(source)]);

  return state;
}
