// Requests to the node. The browser handles Basic authentication, so the console sees no password.

const TOKEN_KEY = "quorumlite.token";

/** Moves the token of `quorumlite console` from the address bar to this tab's storage. */
export function takeToken() {
  const token = /^#token=(.+)/.exec(location.hash)?.[1];
  if (!token) return;
  sessionStorage.setItem(TOKEN_KEY, token);
  history.replaceState(null, "", "#/");
}

export function authorization(): { Authorization?: string } {
  const token = sessionStorage.getItem(TOKEN_KEY);
  return token ? { Authorization: `Bearer ${token}` } : {};
}

let database: string | undefined;

/** Names the database in later requests. Routes that concern the whole node ignore it. */
export function setDatabase(name: string | undefined) {
  database = name;
}

export const currentDatabase = () => database;

/** Resolves `path` beside /console/, which keeps a reverse proxy's prefix. */
export function url(path: string) {
  const resolved = new URL(`..${path}`, location.origin + location.pathname);
  if (database) resolved.searchParams.set("db", database);
  return resolved.href;
}

export class ApiError extends Error {
  readonly code?: string | null;
  readonly status?: number;

  constructor(message: string, code?: string | null, status?: number) {
    super(message);
    this.code = code;
    this.status = status;
  }
}

export const isUnauthorized = (error?: Error) => error instanceof ApiError && error.status === 401;

export function httpError(status: number, body: string, code: string | null): ApiError {
  const fallback =
    status === 401
      ? "The node refused your credentials."
      : `The node answered with status ${status}.`;
  return new ApiError(body.trim() || fallback, code, status);
}

export interface Options {
  body?: unknown;
  signal?: AbortSignal;
  headers?: Record<string, string>;
}

export async function request(
  method: string,
  path: string,
  { body, signal, headers }: Options = {},
): Promise<Response> {
  const response = await fetch(url(path), {
    method,
    signal,
    cache: "no-store",
    body: JSON.stringify(body),
    headers: { "Content-Type": "application/json", ...authorization(), ...headers },
  }).catch(() => {
    const reads = method === "GET" || /^\/(db\/query|api\/watch)/.test(path);
    throw new Error(
      `The node did not respond.${reads ? "" : " The request may have been applied."}`,
    );
  });
  if (response.ok) return response;
  const isJson = response.headers.get("Content-Type")?.startsWith("application/json");
  const message: string = isJson ? ((await response.json()).error ?? "") : await response.text();
  throw httpError(response.status, message, response.headers.get("X-Quorumlite-Code"));
}

export async function get<T>(path: string, signal?: AbortSignal): Promise<T> {
  return (await request("GET", path, { signal })).json();
}
