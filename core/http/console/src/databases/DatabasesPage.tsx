import { useState } from "preact/hooks";
import { request } from "../api/http";
import { plural } from "../format";
import { link, type PageProps } from "../route";
import { Card, Table } from "../ui/basics";
import { ConfirmButton, Dialog } from "../ui/Dialog";

const MAX_ROWS = 100;

export function DatabasesPage({ databases }: PageProps) {
  const [filter, setFilter] = useState("");
  const [newName, setNewName] = useState<string>();
  const names = databases.names.filter((name) => name.includes(filter));
  const change = (method: string, name: string) =>
    request(method, `/api/databases/${encodeURIComponent(name)}`).then(databases.reload);

  const actions = (
    <>
      <input
        aria-label="Filter"
        placeholder="Filter"
        onInput={(event) => setFilter(event.currentTarget.value)}
      />
      <button class="primary" onClick={() => setNewName("")}>
        New database
      </button>
    </>
  );
  return (
    <>
      <Card title={plural(names.length, "database")} actions={actions}>
        <Table title="Databases" headings={["Name", ""]}>
          {names.slice(0, MAX_ROWS).map((name) => (
            <tr key={name}>
              <th scope="row">
                <a href={link("data", {}, name)}>{name}</a>
              </th>
              <td class="actions">
                {name !== "main" && (
                  <ConfirmButton
                    verb="Drop"
                    danger
                    title={`Drop ${name}?`}
                    onSubmit={() => change("DELETE", name)}
                  >
                    This deletes the database and its feeds on all nodes and devices.
                  </ConfirmButton>
                )}
              </td>
            </tr>
          ))}
        </Table>
      </Card>
      {names.length > MAX_ROWS && (
        <p class="muted">These are the first {MAX_ROWS}. Use the filter to find others.</p>
      )}
      {newName !== undefined && (
        <Dialog
          title="New database"
          verb="Create"
          onSubmit={() => change("PUT", newName)}
          onClose={() => setNewName(undefined)}
        >
          <label class="labelled">
            Name
            <input
              required
              placeholder="users/ann"
              onInput={(event) => setNewName(event.currentTarget.value)}
            />
          </label>
        </Dialog>
      )}
    </>
  );
}
