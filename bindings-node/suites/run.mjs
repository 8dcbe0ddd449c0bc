// Runs the tests of other projects on Quorumlite, outside of this checkout: `make node-suites`.
//
//   node suites/run.mjs [--verbose] [SUITE…]
//
// SUITE.txt lists the known failures, each below its reason; a trailing `*` is a wildcard.
// The run fails if an unlisted test fails or a listed one passes.
//
// The libraries come from npm, without their tests. Set SUITE_TESTS_<NAME> (SUITE_TESTS_KYSELY, for
// example) to a directory of ready-to-run JavaScript tests; a suite prints the paths that it needs.
// Nothing is cloned or built. Runs share SUITE_DIR, by default in the temporary directory.

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { HERE } from "./support.mjs";

const SUITES = [
  "kysely",
  "drizzle",
  "drizzle-1",
  "drizzle-kit",
  "prisma-adapter",
  "prisma",
  "next",
  "pm2",
  "vitest-forks",
  "runtimes",
  "run-drivers",
  "tarball",
];
/** Heads the list of tests for unsupported features, which are not counted. */
const OUT = "## Does not apply";

/** The lines of a suite's list. */
function known(name) {
  const path = join(HERE, `${name}.txt`);
  const lines = existsSync(path) ? readFileSync(path, "utf8").split("\n") : [];
  const out = lines.includes(OUT) ? lines.indexOf(OUT) : lines.length;
  return lines
    .map((line, i) => ({ line, applies: i < out, used: false }))
    .filter(({ line }) => line !== "" && !line.startsWith("#"));
}

function matches(line, title) {
  return line.endsWith("*") ? title.startsWith(line.slice(0, -1)) : title === line;
}

/** Prints the results `{ title, error }` and returns whether they match the list. */
function judge(name, tests, verbose) {
  const list = known(name);
  const count = { passed: 0, listed: 0, out: 0, failed: 0 };
  for (const { title, error } of tests) {
    const entry = list.find(({ line }) => matches(line, title));
    if (error !== undefined && entry) entry.used = true;
    const passed = error === undefined;
    const out = entry?.applies === false;
    const kind = out ? "out" : passed ? "passed" : entry ? "listed" : "failed";
    count[kind] += 1;
    if (kind === "failed" || (verbose && !passed)) {
      console.log(`${kind.toUpperCase()} ${title}\n    ${error.split("\n")[0].slice(0, 400)}`);
    }
  }
  const unused = list.filter(({ used }) => !used);
  for (const { line } of unused) console.log(`LISTED, BUT DOES NOT FAIL ${line}`);
  const apply = tests.length - count.out;
  console.log(
    `== ${name} on Node.js ${process.versions.node}: ${count.passed} of ${apply} pass ` +
      `(${((100 * count.passed) / apply).toFixed(1)} %), ${count.listed} are listed, ` +
      `${count.failed} fail otherwise; ${count.out} more do not apply`,
  );
  return count.passed > 0 && count.failed === 0 && unused.length === 0;
}

const { values, positionals } = parseArgs({
  options: { verbose: { type: "boolean" } },
  allowPositionals: true,
});
for (const name of positionals) {
  if (!SUITES.includes(name)) throw new Error(`there is no suite ${name}: ${SUITES.join(", ")}`);
}
for (const name of positionals.length > 0 ? positionals : SUITES) {
  const { default: suite } = await import(`./${name}.mjs`);
  try {
    if (!judge(name, await suite(), values.verbose)) process.exitCode = 1;
  } catch (error) {
    console.log(`== ${name} FAILED to run:`, values.verbose ? error : error.message);
    process.exitCode = 1;
  }
}
