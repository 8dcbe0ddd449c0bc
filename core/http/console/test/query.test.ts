import assert from "node:assert/strict";
import { cluster, scenario } from "./harness.ts";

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
