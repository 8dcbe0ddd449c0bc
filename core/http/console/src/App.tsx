import { useEffect } from "preact/hooks";
import { Alerts } from "./Alerts";
import { get } from "./api/http";
import { BackupsPage } from "./backups/BackupsPage";
import { ChangesPage } from "./changes/ChangesPage";
import { ClusterPage } from "./cluster/ClusterPage";
import { DataPage } from "./data/DataPage";
import { useDatabases } from "./databases/choice";
import { DatabasesPage } from "./databases/DatabasesPage";
import { DevicesPage } from "./devices/DevicesPage";
import { useAction } from "./hooks";
import { NodeContext, usePolling } from "./node";
import { QueryPage } from "./query/QueryPage";
import { link, useRoute } from "./route";
import { DarkContext, useTheme } from "./theme";
import { Badge, ErrorNotice, NeedsPermission, Notice } from "./ui/basics";
import { Select } from "./ui/controls";

/** A user needs one of a page's permissions to open it. */
const PAGES = [
  { id: "cluster", title: "Cluster", View: ClusterPage, permissions: ["status"] },
  { id: "data", title: "Data", View: DataPage, permissions: ["query"] },
  { id: "query", title: "Query", View: QueryPage, permissions: ["query", "execute"] },
  { id: "changes", title: "Changes", View: ChangesPage, permissions: ["status"] },
  { id: "backups", title: "Backups", View: BackupsPage, permissions: ["status", "backup", "load"] },
  { id: "databases", title: "Databases", View: DatabasesPage, permissions: ["all"] },
  { id: "devices", title: "Devices", View: DevicesPage, permissions: ["all"] },
] as const;

export function App() {
  const route = useRoute();
  const theme = useTheme();
  const signIn = useAction();
  const { data: node, error } = usePolling();
  const databases = useDatabases(route, node);
  const { names, current } = databases;
  const choices = current && !names.includes(current) ? [current, ...names] : names;
  const status = node?.overview?.status;
  const allowed = PAGES.filter(({ permissions }) => permissions.some((name) => node?.can(name)));
  const page = PAGES.find(({ id }) => id === route.page) ?? allowed[0] ?? PAGES[0];
  const title = [page.title, status?.node_id, "Quorumlite"].filter(Boolean).join(" · ");
  useEffect(() => {
    document.title = title;
  }, [title]);

  return (
    <NodeContext.Provider value={node}>
      <header class="masthead">
        <a class="brand" href={link("")}>
          <img src="icon.svg" alt="" width={24} height={24} />
          Quorumlite
        </a>
        <nav class="tabs" aria-label="Pages">
          {allowed.map(({ id, title }) => (
            <a href={link(id)} aria-current={id === page.id && "page"}>
              {title}
            </a>
          ))}
        </nav>
        <div class="row end">
          {choices.some((name) => name !== "main") && (
            <Select
              label="Database"
              hideLabel
              options={choices}
              value={current!}
              onChange={databases.choose}
            />
          )}
          {status && (
            <Badge tone={error || status.not_serving ? "bad" : "good"}>
              {status.node_id} · {error ? "offline" : status.state}
            </Badge>
          )}
          {node?.session.user && <span class="muted">{node.session.user}</span>}
          {node && !node.session.user && !node.can("all") && (
            <button onClick={() => signIn.run(() => get("/api/session?login"))}>Sign in</button>
          )}
          <button
            class="quiet"
            aria-label="Dark theme"
            title="Switch the theme"
            aria-pressed={theme.dark}
            onClick={theme.toggle}
          >
            <span class="theme-icon" />
          </button>
        </div>
      </header>
      <main class={error ? "stack offline" : "stack"}>
        <h1 class="visually-hidden">{page.title}</h1>
        <Alerts node={node} error={error} />
        {!node?.session.user && <ErrorNotice error={signIn.error} />}
        {databases.isMissing && (
          <Notice tone="warn" title={`There is no database “${current}”`}>
            It may have been dropped. Choose another at the top of the page.
          </Notice>
        )}
        <DarkContext.Provider value={theme.dark}>
          {node &&
            databases.isKnown &&
            (allowed.includes(page) ? (
              <page.View key={current ?? "main"} params={route.params} databases={databases} />
            ) : (
              <NeedsPermission name={page.permissions[0]} />
            ))}
        </DarkContext.Provider>
      </main>
      <footer class="colophon row muted">
        {status && (
          <span>
            Quorumlite {status.version} · SQLite {status.sqlite_version}
          </span>
        )}
        <a class="end" href="licenses.txt">
          Licences
        </a>
      </footer>
    </NodeContext.Provider>
  );
}
