import { useState } from "preact/hooks";
import { request } from "../api/http";
import type { Feed } from "../api/types";
import { bytes, plural } from "../format";
import { useNode } from "../node";
import { link, type PageProps } from "../route";
import { Badge, Card, Empty, NeedsPermission, Notice, Table } from "../ui/basics";
import { ConfirmButton, Dialog } from "../ui/Dialog";
import { Tail } from "./Tail";

export function ChangesPage({ params, databases }: PageProps) {
  const { overview, can } = useNode();
  const [creating, setCreating] = useState(false);
  const feeds = overview!.status.feeds.filter(
    ({ database }) => database === (databases.current ?? database),
  );
  const current = feeds.find(({ name }) => name === params.get("feed")) ?? feeds[0];
  return (
    <>
      <Card
        title="Feeds"
        actions={
          can("query", "execute") && (
            <button class="primary" onClick={() => setCreating(true)}>
              New feed
            </button>
          )
        }
      >
        {feeds.length ? (
          <Table
            title="Feeds"
            headings={["Name", "State", "Tables", "Consumer", "Lag", "Size", ""]}
          >
            {feeds.map((feed) => (
              <FeedRow key={feed.name} feed={feed} current={feed === current} />
            ))}
          </Table>
        ) : (
          <Empty title="No feeds">
            A feed records every committed change until a consumer acknowledges it.
          </Empty>
        )}
      </Card>
      {current?.error && (
        <Notice tone="warn" title="The webhook is failing">
          {current.error}
        </Notice>
      )}
      {current?.lost && (
        <Notice tone="bad" title={`${current.name} has lost its changes`}>
          It has stopped recording. Drop it and create it again.
        </Notice>
      )}
      {current &&
        !current.lost &&
        (can("query") ? (
          <Tail key={current.name} feed={current} />
        ) : (
          <NeedsPermission name="query" />
        ))}
      {creating && <NewFeed onClose={() => setCreating(false)} />}
    </>
  );
}

function FeedRow({ feed, current }: { feed: Feed; current: boolean }) {
  const { can } = useNode();
  const path = `/api/${feed.webhook_url ? "webhooks" : "feeds"}/${encodeURIComponent(feed.name)}`;
  const manages = feed.webhook_url ? can("all") : can("query", "execute");
  const problem = feed.lost ? "Lost" : feed.paused ? "Paused" : feed.error && "Failing";
  return (
    <tr>
      <th scope="row">
        <a href={link("changes", { feed: feed.name })} aria-current={current}>
          {feed.name}
        </a>
      </th>
      <td>
        <Badge tone={feed.lost ? "bad" : problem ? "warn" : "good"}>{problem || "Recording"}</Badge>
      </td>
      <td data-label="Tables">{feed.tables.join(", ") || "All"}</td>
      <td data-label="Consumer">{feed.webhook_url ?? "Application"}</td>
      <td data-label="Lag">{plural(feed.lag, "commit")}</td>
      <td data-label="Size">
        {bytes(feed.lag_bytes)} <span class="muted">of {bytes(feed.max_bytes)}</span>
      </td>
      <td class="actions">
        {manages && feed.paused && (
          <ConfirmButton
            key="resume"
            verb="Resume"
            title={`Resume ${feed.name}?`}
            onSubmit={() => request("POST", `${path}/resume`)}
          >
            This cluster starts sending changes to {feed.webhook_url}.
          </ConfirmButton>
        )}
        {manages && (
          <ConfirmButton
            key="drop"
            verb="Drop"
            danger
            title={`Drop ${feed.name}?`}
            onSubmit={() => request("DELETE", path)}
          >
            This deletes the feed and its {plural(feed.lag, "unacknowledged commit")}.
          </ConfirmButton>
        )}
      </td>
    </tr>
  );
}

function NewFeed({ onClose }: { onClose(): void }) {
  const [name, setName] = useState("");
  const [list, setList] = useState("");

  async function create() {
    const tables = list
      .split(",")
      .map((table) => table.trim())
      .filter(Boolean);
    await request("PUT", `/api/feeds/${encodeURIComponent(name)}`, {
      body: { lossy: true, ...(tables.length ? { tables } : {}) },
    });
    location.hash = link("changes", { feed: name });
  }

  return (
    <Dialog title="New feed" verb="Create" onSubmit={create} onClose={onClose}>
      <label class="labelled">
        Name
        <input required onInput={(event) => setName(event.currentTarget.value)} />
      </label>
      <label class="labelled">
        Tables, separated by commas
        <input placeholder="All tables" onInput={(event) => setList(event.currentTarget.value)} />
      </label>
      <p class="muted">
        A feed stores changes until they are acknowledged, so drop it when you no longer read it.
        This one is lossy: at 1 GiB, it discards them instead of failing writes.
      </p>
    </Dialog>
  );
}
