import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { cluster, scenario } from "./harness.ts";
import type { Tab } from "./tab.ts";

const chooser = (tab: Tab) => tab.page.getByRole("combobox", { name: "Database" });

async function create(name: string) {
  await cluster.request("PUT", `/api/databases/${encodeURIComponent(name)}`);
  await cluster.sql("CREATE TABLE sample (note); INSERT INTO sample VALUES ('draft')", name);
}

scenario("does not turn to another database when its own is dropped", "admin", async (tab) => {
  await create("staging");
  await tab.open("query");
  await chooser(tab).selectOption("staging");
  await tab.page.waitForURL(/db=staging/);
  await tab.sees("sample", tab.labelled("Tables"));
  await tab.write("DELETE FROM sample");
  await cluster.request("DELETE", "/api/databases/staging");
  await tab.sees("There is no database “staging”");
  await tab.button("Run").click();
  await tab.sees("CONFIG_DATABASE_UNKNOWN");
  await tab.page.reload();
  await tab.sees("There is no database “staging”");
  await tab.run("DELETE FROM sample");
  await tab.sees("CONFIG_DATABASE_UNKNOWN");
  assert.equal(await cluster.sql("SELECT count(*) FROM sample"), 10);
  await chooser(tab).selectOption("main");
  await tab.link("Data").click();
  await tab.sees("1–100 of 250");
});

scenario("links, tokens and backups concern the database that is shown", "admin", async (tab) => {
  await create("teams/red");
  await tab.open("databases");
  await tab.link("teams/red").click();
  await tab.sees("draft");
  const links = await tab.page
    .locator("a[href^='#']")
    .evaluateAll((all: HTMLAnchorElement[]) => all.map(({ href }) => href));
  for (const href of [tab.page.url(), ...links]) assert.match(href, /[?&]db=teams%2Fred/);
  const other = await tab.page.context().newPage();
  await other.goto(await tab.link("sample").evaluate(({ href }: HTMLAnchorElement) => href));
  await tab.sees("draft", other);
  await other.close();

  await tab.link("Devices").click();
  await tab.button("New token").click();
  await tab.labelled("Device name").fill("till-7");
  await tab.button("Issue").click();
  await tab.sees("Copy the token now");
  await tab.confirm("Close");
  await tab.sees(/^teams\/red$/, tab.row("till-7"));

  await tab.link("Backups").click();
  const [download] = await Promise.all([
    tab.page.waitForEvent("download"),
    tab.button("Download").click(),
  ]);
  assert.match(download.suggestedFilename(), /^quorumlite-teams_red-\d{8}T\d{6}Z\.db$/);
  await cluster.sql("DELETE FROM sample", "teams/red");
  const buffer = readFileSync(await download.path());
  await tab
    .labelled("File to restore")
    .setInputFiles({ name: "old.db", buffer, mimeType: "application/octet-stream" });
  await tab.button("Restore").click();
  await tab.sees("Restore old.db into teams/red?");
  await tab.confirm("Restore");
  assert.equal(await cluster.sql("SELECT note FROM sample", "teams/red"), "draft");
  assert.equal(await cluster.sql("SELECT count(*) FROM sample"), 10);
});

scenario("reports a download that fails", "admin", async (tab) => {
  await create("brief");
  await tab.open("backups?db=brief");
  await tab.sees("A consistent copy of brief");
  await cluster.request("DELETE", "/api/databases/brief");
  await tab.button("Download").click();
  await tab.sees("CONFIG_DATABASE_UNKNOWN", tab.labelled("Download"));
});

scenario("names the database of each change in a feed of many", "admin", async (tab) => {
  await create("users/ann");
  await create("users/bob");
  await cluster.request("PUT", "/api/feeds/tenants", { databases: ["users/*"] });
  await tab.open("changes");
  await tab.sees("Latest changes in tenants");
  for (const name of ["ann", "bob"]) {
    await cluster.sql(`INSERT INTO sample VALUES ('from ${name}')`, `users/${name}`);
    await tab.sees(`users/${name}`, tab.page.getByRole("row", { name: `from ${name}` }));
  }
});
