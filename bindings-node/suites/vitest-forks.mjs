// Test files that vitest runs in separate processes, on one directory.

import { rmSync } from "node:fs";
import { join } from "node:path";
import { project, vitest, write } from "./support.mjs";

const FILES = ["a.test.js", "b.test.js", "c.test.js"];
const TEST = `
  import { open } from "quorumlite";
  import { expect, test } from "vitest";
  test("all forks have the database open together", async () => {
    const node = await open("data");
    await node.execute("CREATE TABLE IF NOT EXISTS fork(pid UNIQUE)");
    await node.execute("INSERT INTO fork VALUES (?)", [process.pid]);
    const count = async () => (await node.query("SELECT * FROM fork")).length;
    await expect.poll(count, { timeout: 60_000 }).toBe(${FILES.length});
    await node.close();
  });
`;

export default function () {
  const dir = project("vitest-forks", { vitest: "5", vite: "8" }, { type: "module" });
  rmSync(join(dir, "data"), { recursive: true, force: true });
  for (const file of FILES) write(join(dir, file), TEST);
  return vitest(dir, ["--pool=forks", `--maxWorkers=${FILES.length}`, ...FILES]);
}
