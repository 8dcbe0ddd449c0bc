// Polls the node, and shares its state with all pages.

import { createContext } from "preact";
import { useContext, useRef } from "preact/hooks";
import { get } from "./api/http";
import type { Overview, Permission, Session } from "./api/types";
import { useLoad } from "./hooks";

const POLL_MS = 1000;
const TIMEOUT_MS = 5000;
const HISTORY_MS = 5 * 60_000;

export type Sample = Pick<Overview, "time_ms" | "metrics">;

export interface NodeState {
  session: Session;
  /** Check before each request: a refusal would make the browser ask for the password again. */
  can(...permissions: Permission[]): boolean;
  /** The read level for browsing: the leader's data if possible, and otherwise this replica's. */
  level: string;
  /** Absent without the `status` permission. */
  overview?: Overview;
  samples: Sample[];
  /** When the node last responded, in Unix milliseconds. */
  seenAt: number;
}

export const NodeContext = createContext<NodeState | undefined>(undefined);
export const useNode = () => useContext(NodeContext)!;

export function usePolling() {
  const samples = useRef<Sample[]>([]);
  async function poll(): Promise<NodeState> {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const session = await get<Session>("/api/session", signal);
    const can = (...needed: Permission[]) =>
      session.permissions.includes("all") ||
      needed.every((name) => session.permissions.includes(name));
    const overview = can("status") ? await get<Overview>("/api/status", signal) : undefined;
    if (overview) {
      const { time_ms, metrics } = overview;
      const recent = samples.current.filter(
        (old) => old.time_ms < time_ms && old.time_ms > time_ms - HISTORY_MS,
      );
      samples.current = [...recent, { time_ms, metrics }];
    }
    const level = session.serving ? "acknowledged" : "none";
    return { session, can, level, overview, samples: samples.current, seenAt: Date.now() };
  }
  return useLoad(poll, [], POLL_MS);
}
