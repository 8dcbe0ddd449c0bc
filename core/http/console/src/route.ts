// Routes have the form `#/page?name=value`, so views can be bookmarked.

import { useLayoutEffect, useState } from "preact/hooks";
import type { Databases } from "./databases/choice";

export interface PageProps {
  params: URLSearchParams;
  databases: Databases;
}

export const link = (page: string, params?: Record<string, string> | URLSearchParams) =>
  params ? `#/${page}?${new URLSearchParams(params)}` : `#/${page}`;

export function useRoute() {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const update = () => setHash(location.hash);
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  const [page, query] = hash.slice(2).split("?");
  return { page, params: new URLSearchParams(query) };
}
