import { useState } from "preact/hooks";
import { get, request } from "../api/http";
import type { DeviceToken } from "../api/types";
import { dateTime, plural } from "../format";
import { useLoad } from "../hooks";
import type { PageProps } from "../route";
import { Badge, Card, Empty, ErrorNotice, Notice, Table } from "../ui/basics";
import { Select } from "../ui/controls";
import { ConfirmButton, Dialog } from "../ui/Dialog";
import { type Access, AccessFields, EditToken } from "./TokenAccess";

const REFRESH_MS = 10_000;
const path = (name: string) => `/api/tokens/${encodeURIComponent(name)}`;

export function DevicesPage({ databases }: PageProps) {
  const [issuing, setIssuing] = useState(false);
  // The token is a secret, so it never goes into the URL or the browser's storage.
  const [issued, setIssued] = useState<string>();
  const [editing, setEditing] = useState<DeviceToken>();
  const [changes, setChanges] = useState(0);
  const { data, error } = useLoad(
    (signal) => get<{ tokens: DeviceToken[] }>("/api/tokens", signal),
    [issued, changes],
    REFRESH_MS,
  );
  const tokens = data?.tokens ?? [];

  async function revoke(name: string) {
    await request("DELETE", path(name));
    setChanges((count) => count + 1);
  }

  async function update(name: string, body: Partial<Access>) {
    await request("PATCH", path(name), { body });
    setChanges((count) => count + 1);
  }

  return (
    <>
      <ErrorNotice error={error} />
      <Card
        title="Device tokens"
        actions={
          <button class="primary" onClick={() => setIssuing(true)}>
            New token
          </button>
        }
      >
        {tokens.length ? (
          <Table
            title="Device tokens"
            headings={[
              "Name",
              "State",
              "Rights",
              "Databases",
              "Last seen",
              "Lag",
              "Label",
              "Issued",
              "Expires",
              "",
            ]}
          >
            {tokens.map((token) => (
              <TokenRow
                key={token.name}
                token={token}
                onEdit={() => setEditing(token)}
                onRevoke={() => revoke(token.name)}
              />
            ))}
          </Table>
        ) : (
          data && (
            <Empty title="No tokens">
              A token lets a device keep a replica without the cluster's secret.
            </Empty>
          )
        )}
      </Card>
      {issuing && (
        <NewToken
          database={databases.current ?? "main"}
          existing={tokens}
          onIssued={setIssued}
          onClose={() => setIssuing(false)}
        />
      )}
      {editing && (
        <EditToken
          token={editing}
          onSave={(change) => update(editing.name, change)}
          onClose={() => setEditing(undefined)}
        />
      )}
      {issued && !issuing && (
        <Dialog title="Copy the token now" onClose={() => setIssued(undefined)}>
          <label class="labelled">
            Token
            <input
              readOnly
              autocomplete="off"
              value={issued}
              onFocus={(event) => event.currentTarget.select()}
            />
          </label>
          <p class="muted">The cluster keeps only its hash, so it cannot be shown again.</p>
        </Dialog>
      )}
    </>
  );
}

interface TokenRowProps {
  token: DeviceToken;
  onEdit(): void;
  onRevoke(): Promise<void>;
}

function TokenRow({ token, onEdit, onRevoke }: TokenRowProps) {
  const { name, rights, issued_at_ms, expires_at_ms, last_seen_at_ms, lag, label } = token;
  const expired = expires_at_ms !== null && expires_at_ms <= Date.now();
  return (
    <tr>
      <th scope="row">{name}</th>
      <td>
        <Badge tone={expired ? "warn" : "good"}>{expired ? "Expired" : "Valid"}</Badge>
      </td>
      <td data-label="Rights">{rights}</td>
      <td data-label="Databases">
        {token.databases.join(", ")}
        {token.read_only.length > 0 && <div>Read only: {token.read_only.join(", ")}</div>}
      </td>
      <td data-label="Last seen">
        {last_seen_at_ms === null ? "Not yet" : dateTime(last_seen_at_ms)}
      </td>
      <td data-label="Lag">{lag === null ? "" : plural(lag, "commit")}</td>
      <td data-label="Label">
        <bdi>{label}</bdi>
      </td>
      <td data-label="Issued">{dateTime(issued_at_ms)}</td>
      <td data-label="Expires">{expires_at_ms === null ? "Never" : dateTime(expires_at_ms)}</td>
      <td class="actions">
        <button onClick={onEdit}>Edit</button>
        <ConfirmButton verb="Revoke" danger title={`Revoke ${name}?`} onSubmit={onRevoke}>
          The device is disconnected and its pending writes are refused. It keeps the data that it
          already has.
        </ConfirmButton>
      </td>
    </tr>
  );
}

interface NewTokenProps {
  database: string;
  existing: DeviceToken[];
  onIssued(token: string): void;
  onClose(): void;
}

function NewToken({ database, existing, onIssued, onClose }: NewTokenProps) {
  const [name, setName] = useState("");
  const [access, setAccess] = useState<Access>({
    rights: "read",
    databases: [database],
    read_only: [],
  });
  const [days, setDays] = useState(90);

  async function issue() {
    const body = { ...access, expires: days ? days * 86_400 : undefined };
    const response = await request("POST", path(name), { body });
    onIssued((await response.json()).token);
  }

  return (
    <Dialog title="New token" verb="Issue" onSubmit={issue} onClose={onClose}>
      <label class="labelled">
        Device name
        <input required onInput={(event) => setName(event.currentTarget.value)} />
      </label>
      <AccessFields access={access} onChange={(edited) => setAccess({ ...access, ...edited })} />
      <Select
        label="Expires"
        value={days}
        options={[1, 30, 90, 365, 0]}
        describe={(days) => (days ? `in ${plural(days, "day")}` : "never")}
        onChange={(days) => setDays(days)}
      />
      {existing.some((token) => token.name === name) && (
        <Notice tone="warn" title={`This replaces the token of ${name}`}>
          The device stays disconnected until it has the new one.
        </Notice>
      )}
      <p class="muted">Its holder can copy those databases. A * in a name stands for any text.</p>
    </Dialog>
  );
}
