import { useLayoutEffect, useState } from "preact/hooks";
import { get, setDatabase } from "../api/http";
import { useLoad } from "../hooks";
import type { NodeState } from "../node";
import { currentRoute, link, type Route } from "../route";

const POLL_MS = 10_000;
const MAIN = "main";

function linkTo(database: string) {
  const { page, params } = currentRoute();
  return link(page, params, database);
}

/**
 * The node's databases, and the one that this tab's requests use. That is the one in the URL, even
 * if it has been dropped: what the user meant for it must fail, and not reach another.
 */
export function useDatabases(route: Route, node?: NodeState) {
  const [changes, setChanges] = useState(0);
  const mayList = node?.can("query");
  const { data, error } = useLoad(
    async (signal) =>
      mayList ? get<{ databases: string[] }>("/api/databases", signal) : undefined,
    [mayList, changes],
    POLL_MS,
  );
  const names = data?.databases ?? [];
  const chosen = route.params.get("db") || undefined;
  const current: string | undefined = chosen ?? (names.includes(MAIN) ? MAIN : names[0]);
  setDatabase(current);
  // The default depends on the list, so it is fixed in the URL before the list can change.
  useLayoutEffect(() => {
    if (current && !currentRoute().params.get("db")) location.replace(linkTo(current));
  }, [route, current]);
  return {
    names,
    current,
    choose: (name: string) => location.assign(linkTo(name)),
    reload: () => setChanges((count) => count + 1),
    isKnown: !mayList || Boolean(data ?? error),
    isMissing: Boolean(data && current && !names.includes(current)),
  };
}

export type Databases = ReturnType<typeof useDatabases>;
