import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { chromium, type Browser } from "playwright-core";
import { Cluster, PASSWORD, type User } from "./cluster.ts";
import { SHOP } from "./data.ts";
import { SCREENSHOTS, SIZES, Tab } from "./tab.ts";

/** Each test file has its own cluster. */
export const cluster = new Cluster();
let browser: Browser | undefined;

before(async () => {
  browser = await chromium.launch({
    executablePath: execSync("command -v chromium").toString().trim(),
  });
  await cluster.start();
  await cluster.sql(SHOP);
});

after(() => Promise.all([browser?.close(), cluster.stop()]));

/** A test with a new browser profile on n1. */
export function scenario(name: string, user: User | null, body: (tab: Tab) => Promise<void>) {
  test(name, async () => {
    const httpCredentials = user ? { username: user, password: PASSWORD } : undefined;
    const context = await browser!.newContext({ httpCredentials, viewport: SIZES.desktop });
    const page = await context.newPage();
    const tab = new Tab(page, cluster.url("n1"));
    try {
      await body(tab);
      assert.deepEqual(tab.problems, []);
    } catch (error) {
      console.error(tab.problems.join("\n"));
      await page.screenshot({ path: join(SCREENSHOTS, `failed-${name.replace(/\W+/g, "-")}.png`) });
      throw error;
    } finally {
      await context.close();
    }
  });
}
