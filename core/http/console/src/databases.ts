import { get, setDatabase } from "./api/http";
import { useLoad, useStored } from "./hooks";
import type { NodeState } from "./node";

const POLL_MS = 10_000;
const MAIN = "main";

/** The node's databases, and the one that this tab's requests use. */
export function useDatabases(node?: NodeState) {
  const [chosen, choose] = useStored("sessionStorage", "database", MAIN);
  const mayList = node?.can("query");
  const { data, error } = useLoad(
    async (signal) =>
      mayList ? get<{ databases: string[] }>("/api/databases", signal) : undefined,
    [mayList],
    POLL_MS,
  );
  const names = data?.databases ?? [];
  const current = [chosen, MAIN].find((name) => names.includes(name)) ?? names[0];
  setDatabase(current);
  return { names, current, choose, isKnown: !mayList || Boolean(data ?? error) };
}
