// A result says what its statement did at the time. This finds the writes that did not last.

import type { Result } from "../api/types";
import type { ScriptStatement } from "./script";

export type Fate = "Rolled back" | "Commit not confirmed";

const CONTROL = ["BEGIN", "SAVEPOINT", "RELEASE", "COMMIT", "END", "ROLLBACK"];
const READS = ["SELECT", "VALUES", "EXPLAIN", "PRAGMA"];
/** After any other error, a commit may still have been applied. */
const REFUSED_COMMIT = /^(SQL|CONFLICT|FORBIDDEN)/;

/** The fate of each write that is not known to be committed, by its index. */
export function fates(statements: ScriptStatement[], results: Result[]): Map<number, Fate> {
  const found = new Map<number, Fate>();
  /** The transaction and its savepoints, outermost first. BEGIN has no name. */
  const open: { name?: string; start: number }[] = [];

  function mark(level: number, end: number, fate: Fate) {
    for (let i = open[level]?.start ?? end; i < end; i++) {
      if (mayWrite(statements[i]!) && !found.has(i)) found.set(i, fate);
    }
  }

  for (const [i, { tokens }] of statements.slice(0, results.length).entries()) {
    const { error, code = "" } = results[i]!;
    const [verb] = tokens;
    const name = tokens.at(-1)!.replace(/^["'`[]|["'`\]]$/g, "");
    const named = verb === "RELEASE" || (verb === "ROLLBACK" && tokens.includes("TO"));
    const level = named ? open.findLastIndex((savepoint) => savepoint.name === name) : 0;
    const keeps = verb === "COMMIT" || verb === "END" || verb === "RELEASE";
    if (error) {
      // An error ends the run, and the node rolls back what is still open.
      const unsure = keeps && level === 0 && !REFUSED_COMMIT.test(code);
      mark(0, i, unsure ? "Commit not confirmed" : "Rolled back");
      break;
    }
    if (verb === "BEGIN") open.push({ start: i });
    else if (verb === "SAVEPOINT") open.push({ name, start: i });
    else if (keeps) open.splice(level);
    else if (verb === "ROLLBACK") {
      mark(level, i, "Rolled back");
      open.splice(named ? level + 1 : 0);
    }
  }
  return found;
}

function mayWrite({ tokens }: ScriptStatement): boolean {
  const verb = tokens[0]!;
  if (verb === "WITH") return tokens.some((token) => ["INTO", "UPDATE", "DELETE"].includes(token));
  return !CONTROL.includes(verb) && !READS.includes(verb);
}
