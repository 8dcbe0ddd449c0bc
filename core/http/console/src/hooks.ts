import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { isUnauthorized } from "./api/http";

export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

export interface Loaded<T> {
  data?: T;
  error?: Error;
  loading: boolean;
}

/**
 * Calls `load` when `inputs` change, and then every `intervalMs` if given. It cancels outdated calls, and
 * keeps the previous data while loading and after an error. Refused credentials end the polling,
 * because the browser would ask for a password each time.
 */
export function useLoad<T>(
  load: (signal: AbortSignal) => Promise<T>,
  inputs: unknown[],
  intervalMs?: number,
): Loaded<T> {
  const [state, setState] = useState<Loaded<T>>({ loading: true });
  useLayoutEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    async function run() {
      while (!signal.aborted) {
        const outcome = await load(signal).then(
          (data) => ({ data }),
          (error: Error) => ({ error }),
        );
        if (!signal.aborted) setState(({ data }) => ({ data, ...outcome, loading: false }));
        if (!intervalMs || ("error" in outcome && isUnauthorized(outcome.error))) return;
        await sleep(intervalMs);
      }
    }
    setState(({ data }) => ({ data, loading: true }));
    void run();
    return () => controller.abort();
  }, inputs);
  return state;
}

/** Tracks an operation that the user starts. */
export function useAction() {
  const [state, setState] = useState<{ busy?: boolean; error?: Error }>({});
  async function run(action: () => Promise<unknown>) {
    setState({ busy: true });
    try {
      await action();
      setState({});
    } catch (error) {
      setState({ error: error as Error });
    }
  }
  return { ...state, run };
}

/** State that survives a reload, unless the browser's storage is full or disabled. */
export function useStored<T>(storage: "localStorage" | "sessionStorage", name: string, initial: T) {
  const key = `quorumlite.${name}`;
  const [value, setValue] = useState<T>(() => {
    try {
      return JSON.parse(window[storage].getItem(key) ?? "null") ?? initial;
    } catch {
      return initial;
    }
  });
  useEffect(() => {
    try {
      window[storage].setItem(key, JSON.stringify(value));
    } catch {
      // The value stays in memory.
    }
  }, [value]);
  return [value, setValue] as const;
}
