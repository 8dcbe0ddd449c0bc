// Routes have the form `#/page?db=name&name=value`, so views can be bookmarked and shared.

import { useLayoutEffect, useState } from "preact/hooks";
import { currentDatabase } from "./api/http";
import type { Databases } from "./databases/choice";

export interface Route {
  page: string;
  params: URLSearchParams;
}

export interface PageProps {
  params: URLSearchParams;
  databases: Databases;
}

/** Every link names its database, so that it means the same in another tab. */
export function link(
  page: string,
  params?: Record<string, string> | URLSearchParams,
  database = currentDatabase(),
) {
  const query = new URLSearchParams(params);
  if (database) query.set("db", database);
  return query.size ? `#/${page}?${query}` : `#/${page}`;
}

export function currentRoute(): Route {
  const [page = "", ...query] = location.hash.slice(2).split("?");
  return { page, params: new URLSearchParams(query.join("?")) };
}

export function useRoute() {
  const [route, setRoute] = useState(currentRoute);
  useLayoutEffect(() => {
    const update = () => setRoute(currentRoute());
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return route;
}
