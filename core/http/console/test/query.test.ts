import assert from "node:assert/strict";
import { cluster, scenario } from "./harness.ts";
import { openInCalc } from "./spreadsheet.ts";

scenario("gives a result for each statement, and keeps a history", "admin", async (tab) => {
  await tab.open("query");
  await tab.run(
    "UPDATE customer SET balance = 0 WHERE id <= 3;\nSELECT * FROM city_totals;\nSELECT * FROM missing;",
  );
  await tab.sees("3 rows changed", tab.labelled("Result 1"));
  await tab.sees("Kyoto", tab.labelled("Result 2"));
  await tab.sees("no such table", tab.labelled("Result 3"));
  await tab.sees("FROM missing", tab.labelled("Result 3"));
  await tab.labelled("Tables").getByText("customer", { exact: true }).click();
  await tab.sees("joined", tab.labelled("Tables"));
  await tab.review("query");
  await tab.write("SELECT 1");
  await tab.page.reload();
  await tab.page.getByRole("button", { name: "UPDATE customer" }).click();
  await tab.sees("city_totals", tab.labelled("SQL"));
});

scenario("completes names and explains a query", "admin", async (tab) => {
  const columns = tab.page.waitForResponse((response) =>
    /table_xinfo/.test(response.request().postData() ?? ""),
  );
  await tab.open("query");
  await columns;
  await tab.labelled("SQL").pressSequentially("SELECT * FROM cust");
  await tab.page.getByRole("option", { name: /^cust\s?omer$/ }).click();
  await tab.page.keyboard.type(" WHERE bal");
  await tab.page.getByRole("option", { name: /^bal\s?ance/ }).click();
  await tab.page.keyboard.type(" > 0 AND city = 'Oslo';");
  await tab.button("Explain").click();
  await tab.sees("USING INDEX customer_city");
  await tab.review("plan");
});

scenario("exports exact values", "admin", async (tab) => {
  await tab.open("query");
  await tab.labelled("Read level").selectOption("linearizable");
  const sent = tab.page.waitForRequest(/level=linearizable/);
  await tab.run(`SELECT 9007199254740993 a, 1.0 a, NULL b, 'x,"y"' c, x'00ff' d;`);
  await sent;
  assert.equal(
    String(await tab.download("Export CSV")),
    '"a","a","b","c","d"\r\n9007199254740993,1.0,,"x,""y""",00ff\r\n',
  );
  assert.equal(
    String(await tab.download("Export JSON")),
    '[\n  {"a": 9007199254740993, "a:2": 1.0, "b": null, "c": "x,\\"y\\"", "d": {"blob":"AP8="}}\n]\n',
  );
});

scenario("cancels a read by closing its request", "admin", async (tab) => {
  await tab.open("query");
  await tab.labelled("Read level").selectOption("none");
  await tab.run("SELECT count(*) FROM customer a, customer b, customer c, customer d;");
  const closed = tab.page.waitForEvent("requestfailed", (it) =>
    /customer d/.test(it.postData() ?? ""),
  );
  await tab.button("Cancel").click();
  await tab.sees("Cancelled");
  await closed;
});

scenario("follows a live query", "admin", async (tab) => {
  await tab.open("query");
  await tab.write("SELECT city FROM customer WHERE id = 1;");
  await tab.labelled("Live").click();
  await tab.sees("Kyoto");
  await cluster.sql("UPDATE customer SET city = 'Tartu' WHERE id = 1");
  await tab.sees("Tartu");
  await tab.run("DELETE FROM sample WHERE id = 0;");
  await tab.sees("A live query cannot write");
  await tab.labelled("Live").click();
  await tab.button("Run").click();
  await tab.sees("0 rows changed");
});

scenario("does not run SQL from a link", "admin", async (tab) => {
  await tab.open("query?sql=DELETE+FROM+sample");
  await tab.sees("DELETE FROM sample");
  await tab.sees("Results appear here");
  assert.equal(await cluster.sql("SELECT count(*) FROM sample"), 10);
});

scenario("a spreadsheet shows the exported values, and runs no formula", "admin", async (tab) => {
  await tab.open("query");
  await tab.run(`SELECT '00501' "=2+2", '=1+1' b, 9223372036854775807 c, -123456789012345 d, 1.5 e,
    NULL f, x'0010' g, ' é<&_x0041_' || char(1, 65533, 57344) h, -9e999 i`);
  assert.equal(
    openInCalc("result.xlsx", await tab.download("Export XLSX")),
    '"=2+2","b","c","d","e","f","g","h","i"\n' +
      '"00501","=1+1","9223372036854775807",-123456789012345,1.5,,"0010",' +
      '" é<&_x0041_\x01\ufffd\ue000","-Infinity"\n',
  );
  assert.equal(JSON.parse(String(await tab.download("Export JSON")))[0].i, -Infinity);

  await tab.run(`SELECT '=1+1' "=2+2", '+1+1' b, ' -1+1' c, '@SUM(1)' d, 'x;=1+1' e, -2 f`);
  await tab.sees("@SUM(1)", tab.labelled("Result 1").getByRole("table"));
  assert.equal(
    openInCalc("result.csv", await tab.download("Export CSV")),
    `"'=2+2","b","c","d","e","f"\n"'=1+1","'+1+1","' -1+1","'@SUM(1)","x;'=1+1",-2\n`,
  );

  await tab.run("SELECT hex(zeroblob(20000)) long");
  await tab.sees("long", tab.labelled("Result 1").getByRole("table"));
  await tab.button("Export XLSX").click();
  await tab.sees("Row 1 of long is too long for a spreadsheet");
});

scenario("a double click or a held key writes once", "admin", async (tab) => {
  const { mouse, keyboard } = tab.page;
  await cluster.sql("CREATE TABLE visit (source)");
  await tab.open("query");
  // Each repetition comes after the first write has finished, as it does on a fast cluster.
  await tab.write("INSERT INTO visit VALUES ('mouse')");
  await tab.button("Run").click();
  await tab.sees("1 row changed");
  await mouse.down({ clickCount: 2 });
  await mouse.up({ clickCount: 2 });
  await tab.sees("1 row changed");

  await tab.write("INSERT INTO visit VALUES ('key')");
  await keyboard.down("ControlOrMeta");
  await keyboard.down("Enter");
  await tab.sees("'key'", tab.labelled("Result 1"));
  await keyboard.down("Enter");
  await keyboard.up("Enter");
  await keyboard.up("ControlOrMeta");
  await tab.sees("1 row changed");
  assert.equal(await cluster.sql("SELECT group_concat(source) FROM visit"), "mouse,key");
});

scenario("says which writes were rolled back", "admin", async (tab) => {
  await cluster.sql(`CREATE TABLE stock (id INTEGER PRIMARY KEY, n CHECK (n >= 0));
    INSERT INTO stock VALUES (1, 0), (2, 0)`);
  const add = "UPDATE stock SET n = n + 1";
  const trigger = "CREATE TRIGGER t AFTER DELETE ON stock BEGIN SELECT ';'; END";
  const [kept, undone] = ["2 rows changed", "Rolled back"];
  const cases: [script: string, outcomes: string[], added: number][] = [
    [`BEGIN; ${add}; ROLLBACK`, ["Done", undone, "Done"], 0],
    [`${add}; BEGIN; ${add}; UPDATE stock SET n = -1; COMMIT`, [kept, "Done", undone, "", ""], 1],
    [`BEGIN; ${add}; SELECT 1`, ["Done", undone, ""], 0],
    [
      `begin;; ${trigger}; /* ; */ ${add}; rollback; ${add}`,
      ["Done", undone, undone, "Done", kept],
      1,
    ],
    [
      `SAVEPOINT a; ${add}; SAVEPOINT "b"; ${add}; ROLLBACK TO B; RELEASE a`,
      ["Done", kept, "Done", undone, "Done", "Done"],
      1,
    ],
    [`BEGIN; ${add}; COMMIT; SELECT * FROM missing`, ["Done", kept, "Done", ""], 1],
  ];
  for (const [script, outcomes, added] of cases) {
    await cluster.sql("UPDATE stock SET n = 0");
    await tab.page.goto("about:blank");
    await tab.open("query");
    await tab.run(script);
    await tab.sees(`${outcomes.length} results`);
    const shown = tab.page.locator("[aria-label^='Result '] > header > .end");
    assert.deepEqual(await shown.allTextContents(), outcomes, script);
    assert.equal(await cluster.sql("SELECT max(n) FROM stock"), added, script);
  }
});
