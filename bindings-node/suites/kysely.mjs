// Kysely's tests with DIALECTS=sqlite, with `quorumlite/kysely` in the place of their SqliteDialect.

import suite from "./kysely-compat.mjs";

const IMPORTS = `
  import { QuorumliteError, open } from "quorumlite";
  import { QuorumliteDialect, QuorumliteDriver } from "quorumlite/kysely";
`;
const DIALECT = 'new QuorumliteDialect({ node: () => open(":memory:", { timeoutMs: 120_000 }) })';

/** Patches for the dialect's class names. */
const CHANGES = {
  "test-setup.js": [[/new SqliteDialect\(\{[^]*?\n *\}\)/, DIALECT]],
  "transaction.test.js": [
    ["instanceOf(SqliteError)", "instanceOf(QuorumliteError)"],
    ["sqlite: SqliteDriver", "sqlite: QuorumliteDriver"],
  ],
};

function adapted(name, source) {
  if (!(name in CHANGES)) return source;
  return CHANGES[name].reduce((code, [theirs, ours]) => {
    if (code.replace(theirs, ours) === code) throw new Error(`${name} has no ${theirs}`);
    return code.replace(theirs, ours);
  }, IMPORTS + source);
}

export default () => suite(adapted);
