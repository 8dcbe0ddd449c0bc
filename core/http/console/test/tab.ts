import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import axe from "axe-core";
import type { Locator, Page } from "playwright-core";
import { TARGET } from "./cluster.ts";

export const SCREENSHOTS = join(TARGET, "console-screenshots");
export const SIZES = { phone: { width: 375, height: 740 }, desktop: { width: 1360, height: 860 } };

/** A browser tab with the console. */
export class Tab {
  /** Uncaught errors, policy violations, refused or foreign requests, and the findings of `review`. */
  readonly problems: string[] = [];
  readonly page: Page;
  private readonly origin: string;

  constructor(page: Page, origin: string) {
    this.page = page;
    this.origin = origin;
    page.on("pageerror", (error) => this.problems.push(error.stack ?? error.message));
    page.on("console", (message) => {
      if (/Content.Security.Policy|Trusted/.test(message.text()))
        this.problems.push(message.text());
    });
    page.on("request", (request) => {
      if (!request.url().includes("http://127.0.0.1:")) this.problems.push(request.url());
    });
    page.on("response", (response) => {
      if (response.status() === 401)
        this.problems.push(`401 for ${new URL(response.url()).pathname}`);
    });
  }

  open = (route: string) => this.page.goto(`${this.origin}/console/#/${route}`);
  button = (name: string, within: Page | Locator = this.page) =>
    within.getByRole("button", { name, exact: true });
  link = (name: string) => this.page.getByRole("link", { name, exact: true });
  labelled = (label: string) => this.page.getByLabel(label, { exact: true });
  row = (header: string) =>
    this.page.getByRole("row").filter({ has: this.page.getByRole("rowheader", { name: header }) });
  sees = (text: string | RegExp, within: Page | Locator = this.page) =>
    within.getByText(text).filter({ visible: true }).first().waitFor();

  /** Presses a button of the topmost dialog, and waits until all dialogs have closed. */
  async confirm(verb: string) {
    const dialog = this.page.locator("dialog").last();
    await this.button(verb, dialog).click();
    await dialog.waitFor({ state: "detached" });
  }

  async write(sql: string) {
    await this.labelled("SQL").press("ControlOrMeta+a");
    await this.page.keyboard.insertText(sql);
    await this.sees(sql.split("\n")[0]!, this.labelled("SQL"));
  }

  async run(sql: string) {
    await this.write(sql);
    await this.page.keyboard.press("ControlOrMeta+Enter");
  }

  async download(button: string): Promise<Buffer> {
    const [download] = await Promise.all([
      this.page.waitForEvent("download"),
      this.button(button).click(),
    ]);
    assert.equal(await download.failure(), null);
    return readFileSync(await download.path());
  }

  /** Saves a screenshot and checks accessibility and overflow, in each theme and at each size. */
  async review(name: string) {
    const { page } = this;
    await page.evaluate(`${axe.source};undefined`);
    for (const [size, viewport] of Object.entries(SIZES)) {
      for (const colorScheme of ["dark", "light"] as const) {
        const variant = `${name}-${size}-${colorScheme}`;
        await page.setViewportSize(viewport);
        await page.emulateMedia({ colorScheme });
        await page.locator(`html[style*="${colorScheme}"]`).waitFor();
        const { violations } = await page.evaluate<axe.AxeResults>(
          "axe.run({ preload: false, resultTypes: ['violations'] })",
        );
        for (const { id, impact, nodes } of violations) {
          if (impact === "serious" || impact === "critical")
            this.problems.push(`${variant}: ${id}: ${nodes[0]?.html}`);
        }
        if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) {
          this.problems.push(`${variant}: the page is wider than the window`);
        }
        await page.screenshot({
          path: join(SCREENSHOTS, `${variant}.png`),
          fullPage: true,
          caret: "initial",
        });
      }
    }
  }
}
