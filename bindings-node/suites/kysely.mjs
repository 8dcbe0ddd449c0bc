// Kysely's tests with DIALECTS=sqlite, with `quorumlite/kysely` in the place of their SqliteDialect.

import suite from "./kysely-compat.mjs";

const IMPORTS = `
  import { QuorumliteError, open } from "quorumlite";
  import { QuorumliteDialect, QuorumliteDriver } from "quorumlite/kysely";
`;
const DIALECT = 'new QuorumliteDialect({ node: () => open(":memory:", { timeoutMs: 120_000 }) })';

/** Where their files name the classes of their dialect, or its way to begin. */
const CHANGES = {
  "test-setup.ts": [[/new SqliteDialect\(\{[^]*?\n {4}\}\)/, DIALECT]],
  "transaction.test.ts": [
    ["instanceOf(SqliteError)", "instanceOf(QuorumliteError)"],
    ["sqlite: SqliteDriver", "sqlite: QuorumliteDriver"],
  ],
  "controlled-transaction.test.ts": [[/'begin'/g, "'begin immediate'"]],
};

function adapted(name, source) {
  if (!(name in CHANGES)) return source;
  return CHANGES[name].reduce((code, [theirs, ours]) => {
    if (code.replace(theirs, ours) === code) throw new Error(`${name} has no ${theirs}`);
    return code.replace(theirs, ours);
  }, IMPORTS + source);
}

export default () => suite(adapted);
