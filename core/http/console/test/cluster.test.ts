// These scenarios change the cluster, and each continues from the previous one.

import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { cluster, scenario } from "./harness.ts";
import { SCREENSHOTS, type Tab } from "./tab.ts";

async function act(tab: Tab, verb: string, id: string) {
  await tab.button(verb, tab.row(id)).click();
  await tab.confirm(verb);
}

scenario("shows members, load and events", "admin", async (tab) => {
  await tab.open("cluster");
  await tab.sees("3 of 3 voters reachable · tolerates 1 failure");
  await tab.sees("Healthy");
  let running = true;
  async function load() {
    while (running) {
      await cluster.sql("UPDATE customer SET balance = balance + 1 WHERE id = 1");
      await cluster.sql("SELECT * FROM city_totals");
      await setTimeout(50);
    }
  }
  async function inspect() {
    for (const chart of ["Writes on n1", "Reads on n1", "Mean write latency"]) {
      await tab.labelled(chart).locator("strong", { hasText: /[1-9]/ }).waitFor();
    }
    await tab.sees("member joined");
    await tab.sees("Last full backup", tab.labelled("Backups"));
    await tab.sees(/\d [KM]iB/, tab.labelled("Database size"));
    await tab.sees(/\d [MGT]iB/, tab.labelled("Free disk space"));
    await tab.review("cluster");
  }
  await Promise.all([load(), inspect().finally(() => (running = false))]);
});

scenario("names the holder of the write lock", "admin", async (tab) => {
  await tab.open("cluster");
  await cluster.spawn("shell", ["shell", "n2"], "BEGIN;\nDELETE FROM sample;\nSELECT 'locked';\n");
  await tab.sees("n2", tab.labelled("Write lock"));
  await cluster.kill("shell");
  await tab.sees("Free", tab.labelled("Write lock"));
});

scenario("demotes, promotes and transfers leadership", "admin", async (tab) => {
  await tab.open("cluster");
  await tab.button("Remove", tab.row("n3")).click();
  await tab.sees("Remove n3 from the cluster?");
  await tab.review("confirmation");
  await tab.confirm("Cancel");
  await act(tab, "Demote", "n3");
  await tab.sees("2 of 2 voters");
  await act(tab, "Promote", "n3");
  await tab.sees("3 of 3 voters");
  await act(tab, "Make leader", "n2");
  await tab.sees("n2", tab.labelled("Leader"));
});

scenario("reports a killed leader, a lost majority and a lost node", "admin", async (tab) => {
  await tab.open("cluster");
  await tab.sees("n2", tab.labelled("Leader"));
  await cluster.kill("n2");
  await tab.sees(/n[13]/, tab.labelled("Leader"));
  await tab.sees("Unreachable", tab.row("n2"));
  await tab.sees("Degraded");
  await tab.review("degraded");
  await tab.link("Query").click();
  await tab.run("DELETE FROM customer WHERE id = 250;");
  await tab.sees("1 row changed");

  await cluster.kill("n3");
  await tab.sees("This node cannot reach a majority");
  await tab.link("Data").click();
  await tab.sees("1–100 of 249");
  await tab.link("Cluster").click();
  await tab.sees("Unavailable", tab.labelled("Health"));
  await tab.review("no-majority");

  await cluster.kill("n1");
  await tab.sees("This node is not responding");
  assert.equal(
    await tab.page.getByRole("alert").getByRole("link", { name: "n3" }).getAttribute("href"),
    `${cluster.url("n3")}/console/`,
  );
  await tab.review("offline");

  await Promise.all([cluster.serve("n1"), cluster.serve("n3")]);
  await tab.sees("Degraded");
  await act(tab, "Remove", "n2");
  await tab.sees("2 of 2 voters");
  await tab.sees("There is no failover");
});

scenario("reports a leader without backups, and links to the runbook", "admin", async (tab) => {
  await cluster.kill("n3");
  await cluster.serve("n3", false);
  await tab.open("cluster");
  await tab.sees("backups is not set on n3");
  // The write waits for the election that the restart can cause. Either voter may have won it.
  await cluster.sql("DELETE FROM customer WHERE id = 248");
  await cluster.spawn("transfer", ["transfer", "n1", "n3"]);
  await tab.sees("n3", tab.labelled("Leader"));
  await cluster.sql("DELETE FROM customer WHERE id = 249");
  await tab.sees("behind", tab.labelled("Backups"));
  await tab.review("no-backups");

  const alarm = tab.page.getByRole("status").filter({ hasText: "Automatic backups are failing" });
  const [runbooks] = await Promise.all([
    tab.page.waitForEvent("popup"),
    alarm.getByRole("link").click(),
  ]);
  await tab.sees("Backups fail", runbooks.locator(":target"));
  await runbooks.screenshot({ path: join(SCREENSHOTS, "runbook.png") });
});
