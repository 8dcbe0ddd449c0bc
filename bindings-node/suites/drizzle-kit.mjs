// Runs drizzle-kit's migrations with `quorumlite/drizzle`: see drizzle-kit-scenario.mjs.

import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { TSC } from "../scripts/platform.mjs";
import { HERE, mocha, project } from "./support.mjs";

export default function () {
  const packages = { "drizzle-orm": "0.45", "drizzle-kit": "0.31", mocha: "12" };
  const dir = project("drizzle-kit", packages, { type: "module" });
  copyFileSync(join(HERE, "drizzle-kit-scenario.mjs"), join(dir, "scenario.mjs"));
  return mocha(dir, ["scenario.mjs"], { TSC });
}
