import { useEffect, useRef, useState } from "preact/hooks";
import { hasRows, loadSchema, type SchemaObject } from "../api/schema";
import { useLoad } from "../hooks";
import { useNode } from "../node";
import { link, type PageProps } from "../route";
import { Empty, ErrorNotice } from "../ui/basics";
import { Rows } from "./Rows";
import { Structure } from "./Structure";
import { parseView } from "./view";

const GROUPS = {
  table: "Tables",
  virtual: "Virtual tables",
  view: "Views",
  index: "Indexes",
  trigger: "Triggers",
};

export function DataPage({ params }: PageProps) {
  const { level } = useNode();
  const [revision, setRevision] = useState(0);
  const refresh = () => setRevision((old) => old + 1);
  const { data: schema, error } = useLoad((signal) => loadSchema(level, signal), [level, revision]);
  if (!schema) return error ? <ErrorNotice error={error} /> : <Empty title="Loading…" />;
  const tables = schema.filter(hasRows);
  if (!tables[0]) {
    return (
      <Empty title="The database is empty">
        <a href={link("query")}>Create a table</a> or{" "}
        <a href={link("backups")}>load a SQLite file</a>.
      </Empty>
    );
  }
  const name =
    params.get("table") ?? (tables.find(({ type }) => type === "table") ?? tables[0]).name;
  const table = tables.find((table) => table.name === name);
  const structure = params.get("tab") === "structure";

  return (
    <div class="data-layout">
      <Sidebar schema={schema} current={table} />
      {!table ? (
        <Empty title={`There is no table “${name}”`} />
      ) : (
        <div class="stack">
          <header class="row">
            <h2 class="title">{name}</h2>
            <nav class="tabs" aria-label="Table">
              <a href={link("data", { table: name })} aria-current={!structure}>
                Rows
              </a>
              <a href={link("data", { table: name, tab: "structure" })} aria-current={structure}>
                Structure
              </a>
            </nav>
            <button class="end" onClick={refresh}>
              Refresh
            </button>
          </header>
          <ErrorNotice error={error} />
          {structure ? (
            <Structure table={table} schema={schema} />
          ) : (
            <Rows
              key={JSON.stringify(table)}
              table={table}
              schema={schema}
              view={parseView(params)}
              revision={revision}
              onChange={refresh}
            />
          )}
        </div>
      )}
    </div>
  );
}

function Sidebar({ schema, current }: { schema: SchemaObject[]; current?: SchemaObject }) {
  const [search, setSearch] = useState("");
  const list = useRef<HTMLElement>(null);
  useEffect(() => {
    list.current!.querySelector("[aria-current=true]")?.scrollIntoView({ block: "nearest" });
  }, [current?.name]);
  const found = schema.filter(({ name }) => name.toLowerCase().includes(search.toLowerCase()));
  return (
    <nav class="sidebar" ref={list} aria-label="Schema">
      <input
        type="search"
        aria-label="Search the schema"
        placeholder="Search"
        onInput={(event) => setSearch(event.currentTarget.value)}
      />
      {Object.entries(GROUPS).map(([type, title]) => {
        const objects = found.filter((object) => object.type === type);
        return (
          objects.length > 0 && (
            <>
              <h2>{title}</h2>
              {objects.map((object) => (
                <a
                  href={link("data", {
                    table: object.table,
                    ...(!hasRows(object) && { tab: "structure" }),
                  })}
                  aria-current={object === current}
                >
                  {object.name}
                </a>
              ))}
            </>
          )
        );
      })}
    </nav>
  );
}
