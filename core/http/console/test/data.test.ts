import assert from "node:assert/strict";
import { ADD_100_000_READINGS, HTML, READINGS } from "./data.ts";
import { cluster, scenario } from "./harness.ts";

scenario("browses, sorts and filters", "admin", async (tab) => {
  await tab.open("data");
  await tab.sees("1–100 of 250");
  await tab.review("data");
  await tab.button("Next").click();
  await tab.sees("101–200 of 250");
  await tab.button("Last").click();
  await tab.sees("201–250 of 250");
  await tab.button("city").click();
  await tab.sees("1–100 of 250");
  await tab.sees("Accra", tab.page.locator("tbody tr").first());
  await tab.labelled("Column").selectOption("city");
  await tab.labelled("Value").fill("Oslo");
  await tab.button("Filter").click();
  await tab.sees("1–62 of 62");
  await tab.page.reload();
  await tab.sees("1–62 of 62");

  await tab.link("customer_city").click();
  await tab.sees("CREATE INDEX customer_city");
  await tab.sees("CREATE TRIGGER keep_first");
  await tab.review("structure");
  await tab.link("city_totals").click();
  await tab.sees("1–4 of 4");
  assert.equal(await tab.button("Add row").count(), 0);
});

scenario("shows exact values, and HTML as text", "admin", async (tab) => {
  await tab.open("data?table=sample");
  await tab.sees("9007199254740993");
  const cells = await tab.page
    .locator("td:last-child .value")
    .evaluateAll((cells: HTMLElement[]) =>
      cells.map((cell) => `${cell.classList[1]}:${cell.innerText}`),
    );
  assert.deepEqual(cells.slice(0, 7), [
    "integer:-9223372036854775808",
    "real:1.0",
    "null:NULL",
    "text:NULL",
    "text:",
    "blob:x'00ff'",
    `text:${HTML}`,
  ]);
  assert.equal(await tab.page.locator("#stored, main img").count(), 0);
  await tab.review("values");
  await tab.button("Open row 8").press("Enter");
  assert.equal(await tab.labelled("value").inputValue(), "0".repeat(1000));
  await tab.page.keyboard.press("Escape");
  await tab.button("Open row 8").and(tab.page.locator(":focus")).waitFor();
});

scenario("edits exactly the chosen row", "admin", async (tab) => {
  await tab.open("data?table=sample");
  await tab.button("Open row 10").click();
  await tab.labelled("Type of value").selectOption("integer");
  await tab.labelled("value").fill("9223372036854775808");
  await tab.button("Save").click();
  await tab.sees("fits into 64 bits");
  await tab.labelled("value").fill("9223372036854775807");
  await tab.confirm("Save");
  assert.equal(
    await cluster.sql("SELECT group_concat(quote(value)) FROM sample WHERE id > 8"),
    "'even',9223372036854775807",
  );

  await tab.link('odd "name"').click();
  await tab.sees("1–2 of 2");
  await tab.button("Open row 2").click();
  await tab.labelled("order").fill("x'00'");
  await tab.confirm("Save");
  assert.equal(
    await cluster.sql('SELECT group_concat("order") FROM "odd ""name"""'),
    "first,x'00'",
  );
});

scenario("adds and deletes a row, and keeps a concurrent change", "admin", async (tab) => {
  await tab.open("data?table=customer&column=id&value=251");
  await tab.button("Add row").click();
  await tab.labelled("name").fill("Hana Novak");
  await tab.confirm("Save");
  await tab.sees("Lisbon");
  await tab.button("Open row 1").click();
  await tab.labelled("city").fill("Porto");
  await tab.review("edit");
  await cluster.sql("UPDATE customer SET city = 'Brno' WHERE id = 251");
  await tab.button("Save").click();
  await tab.sees("Nothing was written");
  await tab.confirm("Cancel");
  await tab.sees("Brno");
  await tab.button("Open row 1").click();
  await tab.button("Delete").click();
  await tab.sees("Delete this row?");
  await tab.confirm("Delete");
  await tab.sees("No rows");
  assert.equal(await cluster.sql("SELECT count(*) FROM customer"), 250);
});

scenario(
  "filters by a common value, follows a foreign key and edits a cell",
  "admin",
  async (tab) => {
    await cluster.sql(`CREATE TABLE purchase (buyer INTEGER REFERENCES Customer, code);
    INSERT INTO purchase VALUES (41, 7), (42, '7'), (43, '7'), (NULL, NULL)`);
    await tab.open("data?table=purchase");
    await tab.labelled("Column").selectOption("code");
    await tab.button("Common values").click();
    await tab.button("NULL 1").waitFor();
    await tab.review("common-values");
    await tab.confirm("7 2");
    await tab.sees("1–2 of 2");
    await tab.link("42").click();
    await tab.page.getByRole("cell", { name: "Quito" }).dblclick();
    await tab.sees("Edit row");
    await tab.page.keyboard.type("Lima\n");
    await tab.page.getByRole("cell", { name: "Lima" }).waitFor();
    assert.equal(await cluster.sql("SELECT city FROM customer WHERE id = 42"), "Lima");
  },
);

scenario("stays fast with a million rows", "admin", async (tab) => {
  await cluster.sql(READINGS);
  for (let i = 0; i < 10; i++) await cluster.sql(ADD_100_000_READINGS);
  await tab.open("data");
  tab.page.setDefaultTimeout(5000);
  await tab.link("reading").click();
  await tab.sees("1–100 of 1,000,000");
  assert.equal(await tab.page.locator("tbody tr").count(), 100);
  await tab.open("data?table=reading&sort=id&desc=1");
  await tab.sees(/^1000000$/);
  await tab.open("data?table=reading&offset=999900");
  await tab.sees("999,901–1,000,000 of 1,000,000");
  assert(await tab.button("Next").isDisabled());
  await tab.open("data?table=reading&column=sensor&value=7");
  await tab.sees(/^1–100 of 1,000$/);
  await tab.link("Query").click();
  await tab.run("SELECT * FROM reading");
  await tab.sees("Only the first 1,000 rows");
});

scenario("does not edit a new row that got the rowid of a deleted one", "admin", async (tab) => {
  await cluster.sql(`CREATE TABLE task (owner TEXT COLLATE NOCASE, state);
    INSERT INTO task VALUES ('ann', 'open')`);
  const replace = (owner: string) =>
    cluster.sql(`DELETE FROM task; INSERT INTO task VALUES ('${owner}', 'open')`);
  await tab.open("data?table=task");
  for (const owner of ["bob", "BOB"]) {
    await tab.button("Open row 1").click();
    await tab.labelled("state").fill("done");
    await replace(owner);
    await tab.button("Save").click();
    await tab.sees("Nothing was written");
    await tab.confirm("Cancel");
    await tab.sees(new RegExp(`^${owner}$`));
    assert.equal(await cluster.sql("SELECT state FROM task WHERE rowid = 1"), "open");
  }
  await replace("cleo");
  await tab.button("Open row 1").click();
  await tab.sees("This row has changed or been replaced");
  await tab.sees("cleo");
  assert.equal(await tab.page.locator("dialog").count(), 0);
});

scenario("finds text in any case, and takes wildcards literally", "admin", async (tab) => {
  await cluster.sql(`CREATE TABLE person (name); INSERT INTO person VALUES
    ('Émile'), ('E\u0301MILE Z'), ('Emile'), ('ΟΔΟΣ'), ('Ирина'), ('İpek'), ('a*[b]?''^'), (1234)`);
  for (const [value, found] of Object.entries({
    émile: ["Émile", "E\u0301MILE Z"],
    οδος: ["ΟΔΟΣ"],
    иРИ: ["Ирина"],
    ipek: ["İpek"],
    "*": ["a*[b]?'^"],
    "[B]?'^": ["a*[b]?'^"],
    23: ["1234"],
  })) {
    await tab.page.goto("about:blank");
    await tab.open(
      `data?${new URLSearchParams({ table: "person", column: "name", op: "contains", value })}`,
    );
    await tab.sees(`1–${found.length} of ${found.length}`);
    assert.deepEqual(await tab.page.locator("td .value").allTextContents(), found);
  }
});

scenario("shows and edits rows beside text that is not UTF-8", "admin", async (tab) => {
  await cluster.sql(`CREATE TABLE legacy (name TEXT, note);
    INSERT INTO legacy VALUES ('Zoë', x'00ff'), (CAST(x'52656ee9' AS TEXT), 'old'), ('', 7)`);
  const cells = ["Zoë", "x'00ff'", "Ren\ufffd (invalid UTF-8)", "old", "", "7"];
  await tab.open("data?table=legacy");
  await tab.sees("1–3 of 3");
  assert.deepEqual(await tab.page.locator("td .value").allTextContents(), cells);
  await tab.link("Open as query").click();
  await tab.button("Run").click();
  await tab.sees("3 rows");
  assert.deepEqual(await tab.page.locator("td .value").allTextContents(), cells);

  await tab.open("data?table=legacy");
  await tab.sees("1–3 of 3");
  await tab.button("Open row 2").click();
  await tab.labelled("note").fill("new");
  await tab.confirm("Save");
  assert.equal(
    await cluster.sql("SELECT typeof(name) || hex(name) FROM legacy WHERE note = 'new'"),
    "text52656EE9",
  );
});
