// Test files that vitest runs in separate processes, on one directory.

import { rmSync } from "node:fs";
import { join } from "node:path";
import { project, vitest, write } from "./support.mjs";

const FILES = ["a.test.js", "b.test.js", "c.test.js"];
const TEST = `
  import Database from "quorumlite/compat";
  import { expect, test } from "vitest";
  test("all forks have the database open together", async () => {
    const db = new Database("data");
    db.exec("CREATE TABLE IF NOT EXISTS fork(pid UNIQUE)");
    db.prepare("INSERT INTO fork VALUES (?)").run(process.pid);
    const count = db.prepare("SELECT count(*) FROM fork").pluck();
    await expect.poll(() => count.get(), { timeout: 60_000 }).toBe(${FILES.length});
    db.close();
  });
`;

export default function () {
  const dir = project("vitest-forks", { vitest: "3", vite: "6" }, { type: "module" });
  rmSync(join(dir, "data"), { recursive: true, force: true });
  for (const file of FILES) write(join(dir, file), TEST);
  const workers = [`--minWorkers=${FILES.length}`, `--maxWorkers=${FILES.length}`];
  return vitest(dir, ["--pool=forks", ...workers, ...FILES]);
}
