import { useState } from "preact/hooks";
import { get, setDatabase } from "../api/http";
import { useLoad, useStored } from "../hooks";
import type { NodeState } from "../node";

const POLL_MS = 10_000;
const MAIN = "main";

/** The node's databases, and the one that this tab's requests use. */
export function useDatabases(node?: NodeState) {
  const [chosen, choose] = useStored("sessionStorage", "database", MAIN);
  const [changes, setChanges] = useState(0);
  const mayList = node?.can("query");
  const { data, error } = useLoad(
    async (signal) =>
      mayList ? get<{ databases: string[] }>("/api/databases", signal) : undefined,
    [mayList, changes],
    POLL_MS,
  );
  const names = data?.databases ?? [];
  const current = [chosen, MAIN].find((name) => names.includes(name)) ?? names[0];
  setDatabase(current);
  const reload = () => setChanges((count) => count + 1);
  return { names, current, choose, reload, isKnown: !mayList || Boolean(data ?? error) };
}

export type Databases = ReturnType<typeof useDatabases>;
