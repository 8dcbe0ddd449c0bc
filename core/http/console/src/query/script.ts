// Divides a script into the statements that SQLite sees in it.

const TOKEN =
  /--[^\n]*|\/\*[^]*?(?:\*\/|$)|'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|[\w$\u0080-\uffff]+|\S/g;

export interface ScriptStatement {
  from: number;
  /** After the semicolon, if there is one. */
  to: number;
  /** Without the final semicolon. */
  sql: string;
  /** In upper case, and without comments. */
  tokens: string[];
}

/** The body of a trigger has semicolons of its own, and ends with `; END`. */
const isInTrigger = (tokens: string[]) =>
  /^(EXPLAIN (QUERY PLAN )?)?CREATE (TEMP |TEMPORARY )?TRIGGER /.test(
    tokens.slice(0, 7).join(" "),
  ) && tokens.slice(-2).join(" ") !== "; END";

export function splitScript(script: string): ScriptStatement[] {
  const statements: ScriptStatement[] = [];
  let open: ScriptStatement | undefined;
  for (const { 0: token, index } of script.matchAll(TOKEN)) {
    if (token.startsWith("--") || token.startsWith("/*")) continue;
    const to = index + token.length;
    if (token === ";" && !(open && isInTrigger(open.tokens))) {
      if (open) open.to = to;
      open = undefined;
      continue;
    }
    if (!open) statements.push((open = { from: index, to, sql: "", tokens: [] }));
    open.to = to;
    open.sql = script.slice(open.from, to);
    open.tokens.push(token.toUpperCase());
  }
  return statements;
}
