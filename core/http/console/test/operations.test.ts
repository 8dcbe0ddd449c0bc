import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { HTML } from "./data.ts";
import { cluster, scenario } from "./harness.ts";

scenario("tails a feed without acknowledging it", "admin", async (tab) => {
  await tab.open("changes");
  await tab.button("New feed").click();
  await tab.labelled("Name").fill("search");
  await tab.confirm("Create");
  await tab.sees("Waiting for changes");
  await cluster.sql("UPDATE customer SET city = 'Tartu' WHERE id = 1");
  await tab.sees("Kyoto → Tartu");
  await tab.button("Pause").click();
  await cluster.sql("INSERT INTO sample VALUES (9007199254740995, x'cafe')");
  await cluster.sql("DELETE FROM sample WHERE id = 7");
  await tab.button("Continue").click();
  await tab.sees("9007199254740995");
  await tab.sees(HTML);
  assert.equal(await tab.labelled("Changes").locator("tbody tr").count(), 3);
  await tab.sees("3 commits", tab.row("search"));
  await tab.review("changes");
  await tab.button("Drop").click();
  await tab.confirm("Drop");
  await tab.sees("No feeds");
});

scenario("creates and drops a database", "admin", async (tab) => {
  await tab.open("databases");
  await tab.button("New database").click();
  await tab.labelled("Name").fill("users/ann");
  await tab.confirm("Create");
  await tab.sees("2 databases");
  await tab.review("database-list");
  await tab.button("Drop", tab.row("users/ann")).click();
  await tab.confirm("Drop");
  await tab.sees("1 database");
});

scenario("issues, edits and revokes a device token", "admin", async (tab) => {
  await tab.open("devices");
  await tab.button("New token").click();
  await tab.labelled("Device name").fill("till-7");
  await tab.labelled("Rights").selectOption("write");
  await tab.button("Issue").click();
  await tab.sees("Copy the token now");
  assert.match(await tab.page.getByRole("textbox").inputValue(), /^qlt1_/);
  await tab.confirm("Close");
  await tab.sees("write", tab.row("till-7"));
  await tab.button("Edit", tab.row("till-7")).click();
  await tab.labelled("Read only, one on each line").fill("prices\nteams/*");
  await tab.review("edit-token");
  await tab.confirm("Save");
  await tab.sees("Read only: prices, teams/*", tab.row("till-7"));
  await tab.sees("write", tab.row("till-7"));
  await tab.review("devices");
  await tab.button("Revoke").click();
  await tab.confirm("Revoke");
  await tab.sees("No tokens");
});

scenario("shows a device's lag, and its label as text", "admin", async (tab) => {
  const label = "<b>2.1</b>";
  const issued = await cluster.request("POST", "/api/tokens/van", { rights: "read" });
  writeFileSync(join(cluster.folder, "token"), JSON.parse(issued).token, { mode: 0o600 });
  mkdirSync(join(cluster.folder, "van"));
  await tab.open("devices");
  await tab.sees("Not yet", tab.row("van"));
  const dial = ["--role=learner", `--join=${cluster.address("n2")}`, "--token-file=token"];
  await cluster.spawn("van", ["shell", "van", ...dial, `--device-label=${label}`], "SELECT 1;\n");
  await tab.sees(label, tab.row("van"));
  await tab.sees("0 commits", tab.row("van"));
  await tab.review("devices-seen");
  await cluster.kill("van");
  await cluster.request("DELETE", "/api/tokens/van");
});

scenario("downloads and restores a backup", "admin", async (tab) => {
  async function restore(name: string, buffer: Buffer) {
    await tab
      .labelled("File to restore")
      .setInputFiles({ name, buffer, mimeType: "application/octet-stream" });
    await tab.button("Restore").click();
    await tab.button("Restore", tab.page.getByRole("dialog")).click();
  }
  await tab.open("backups");
  await tab.sees("Restorable up to");
  await tab.review("backups");
  const backup = await tab.download("Download");
  await cluster.sql("DELETE FROM customer WHERE id > 1");
  await restore("wrong.sql", Buffer.from("INSERT INTO missing VALUES (1);"));
  await tab.sees("no such table");
  await tab.confirm("Cancel");
  await restore("shop.db", backup);
  await tab.sees("Restored shop.db");
  assert.equal(await cluster.sql("SELECT count(*) FROM customer"), 250);
});

scenario("a reader can only read", "reader", async (tab) => {
  await tab.open("");
  await tab.button("Open row 1").click();
  await tab.confirm("Close");
  assert.deepEqual(await tab.labelled("Pages").getByRole("link").allInnerTexts(), [
    "Data",
    "Query",
  ]);
  assert.equal(await tab.button("Add row").count(), 0);
  await tab.link("Query").click();
  await tab.run("SELECT * FROM city_totals; DELETE FROM sample;");
  await tab.sees("Oslo");
  await tab.labelled("Result 2").getByRole("alert").waitFor();
  await tab.open("cluster");
  await tab.sees("needs the status permission");
});

scenario("a monitor sees neither data nor actions", "monitor", async (tab) => {
  await tab.open("");
  await tab.sees("Healthy");
  assert.equal(await tab.labelled("Members").getByRole("button").count(), 0);
  await tab.link("Backups").click();
  await tab.sees("needs the load permission");
  await tab.open("data");
  await tab.sees("needs the query permission");
});

scenario("`quorumlite console` works with its token only", null, async (tab) => {
  const url = await cluster.spawn("console", ["console", "n2"]);
  await tab.page.goto(url.split("#")[0]!);
  await tab.sees("You are not signed in");
  assert.deepEqual(tab.problems.splice(0), ["401 for /api/session"]);
  await tab.page.goto("about:blank");
  await tab.page.goto(url);
  await tab.sees("Healthy");
  assert.doesNotMatch(tab.page.url(), /token/);
  await tab.page.reload();
  await tab.link("Query").click();
  await tab.write("SELECT * FROM city_totals;");
  await tab.labelled("Live").click();
  await tab.sees("Oslo");
  await tab.link("Backups").click();
  assert.equal((await tab.download("Download")).toString("ascii", 0, 15), "SQLite format 3");
});

scenario("chooses one of several databases", null, async (tab) => {
  mkdirSync(join(cluster.folder, "apps"));
  for (const name of ["first", "second"]) {
    await cluster.sql(`CREATE TABLE only_in_${name}(a)`);
    await cluster.spawn("backup", ["backup", "n1", `apps/${name}.db`]);
    await cluster.sql(`DROP TABLE only_in_${name}`);
  }
  await cluster.spawn("run", ["run", "--database", "apps/", "sh", "-c", "echo; exec sleep 600"]);
  await tab.page.goto(await cluster.spawn("chooser", ["console", "apps/.quorumlite"]));
  await tab.link("Data").click();
  await tab.sees("only_in_first");
  await tab.page.getByRole("combobox", { name: "Database" }).selectOption("second.db");
  await tab.sees("only_in_second");
  await tab.page.reload();
  await tab.sees("only_in_second");
  await tab.review("databases");
});
