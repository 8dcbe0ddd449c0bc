// One small program in Bun, in Deno, and from a bundle of esbuild; and tests in Jest, each file in a realm of its own.

import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { project, write } from "./support.mjs";

const PROGRAM = `
  import { open, sql } from "quorumlite";
  import { DatabaseSync } from "quorumlite/sqlite";

  open(":memory:", { timeoutMs: 60_000 }).then(async (node) => {
    await node.execute("CREATE TABLE t(a)");
    await node.transaction((tx) => tx.execute(sql\`INSERT INTO t VALUES (\${1})\`));
    const db = new DatabaseSync(node);
    db.exec("INSERT INTO t VALUES (2)");
    db.close();
    const all = await Array.fromAsync(await node.queryStream("SELECT a FROM t"), ({ a }) => a);
    await node.close();
    console.log(all.join());
  });
`;
const PRINTED = /^1,2\n/;

const IN_JEST = `
  const { open } = require("quorumlite");

  test("errors, rows and bytes are of this realm", async () => {
    const node = await open(":memory:");
    expect((await node.query("SELECT ? AS a", [Buffer.of(7)]))[0].a).toStrictEqual(Buffer.of(7));
    new (require("quorumlite/sqlite").DatabaseSync)(node).close();
    await expect(node.query("nonsense")).rejects.toBeInstanceOf(Error);
    jest.useFakeTimers();
    const many = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 50000) SELECT i FROM n";
    expect(await node.query(many)).toHaveLength(50000);
    expect((await node.query("SELECT 1 AS a"))[0]).toStrictEqual({ a: 1 });
    await node.close();
  });
`;

export default function () {
  // The packages `bun` and `deno` pick one of these in an install script.
  const { platform, arch } = process;
  const bun = `@oven/bun-${platform}-${arch === "arm64" ? "aarch64" : arch}`;
  const deno = `@deno/${platform}-${arch}${platform === "linux" ? "-glibc" : ""}`;
  const dir = project("runtimes", { [bun]: "1", [deno]: "2", esbuild: "0.28", jest: "30" });
  write(join(dir, "app.mjs"), PROGRAM);
  for (const name of ["a", "b"]) write(join(dir, `${name}.test.js`), IN_JEST);
  const installed = (...path) => join(dir, "node_modules", ...path);

  const run = (title, expected, command, ...args) => {
    const done = spawnSync(command, args, { cwd: dir, encoding: "utf8", timeout: 300_000 });
    const output = `${done.stdout}${done.stderr}${done.error ?? ""}`;
    return { title, error: expected.test(output) ? undefined : JSON.stringify(output) };
  };
  const bundled = (title, expected, ...flags) => {
    const args = ["app.mjs", "--bundle", "--platform=node", "--outfile=bundle.cjs", ...flags];
    const made = run(title, /^$/, installed(".bin", "esbuild"), "--log-level=error", ...args);
    return made.error ? made : run(title, expected, process.execPath, "bundle.cjs");
  };
  return [
    run("Bun", PRINTED, installed(bun, "bin", "bun"), "app.mjs"),
    run(
      "Jest",
      /Tests: +2 passed, 2 total/,
      process.execPath,
      installed("jest", "bin", "jest.js"),
      "--runInBand",
    ),
    run("Deno", PRINTED, installed(deno, "deno"), "run", "--allow-all", "app.mjs"),
    bundled("esbuild, with the package outside", PRINTED, "--external:quorumlite"),
    // The bundler itself refuses the packages of the platforms, so only they stay outside.
    bundled(
      "esbuild, with the package inside",
      /Error: quorumlite .* cannot be bundled/,
      "--external:@quorumlite/*",
    ),
  ];
}
