import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { hasRows, loadSchema } from "../api/schema";
import { count } from "../format";
import { useLoad, useStored } from "../hooks";
import { useNode } from "../node";
import { link, type PageProps } from "../route";
import { Card, Empty, Notice } from "../ui/basics";
import { Select, Switch } from "../ui/controls";
import { Editor } from "./editor";
import { LiveResult, Plan, Results } from "./outputs";
import { Tables } from "./Tables";

const LEVELS = ["none", "acknowledged", "linearizable"];
const LIMITS = [1000, 10_000, 100_000];
const HISTORY_LENGTH = 50;

interface Run {
  id: number;
  kind: "results" | "live" | "plan" | "cancelled";
  sql: string;
  level: string;
  limit: number;
}

export function QueryPage({ params }: PageProps) {
  const node = useNode();
  const user = node.session.user ?? "";
  const [draft, setDraft] = useStored("sessionStorage", `draft.${user}`, "");
  const [recent, setRecent] = useStored<string[]>("localStorage", `history.${user}`, []);
  const [level, setLevel] = useState(node.level);
  const [limit, setLimit] = useState(1000);
  const [live, setLive] = useState(false);
  const [run, setRun] = useState<Run>();
  const [finishedId, setFinishedId] = useState(0);
  const running = run?.kind === "results" && run.id > finishedId;
  const reads = node.can("query");

  const host = useRef<HTMLDivElement>(null);
  const runButton = useRef<HTMLButtonElement>(null);
  const editor = useRef<Editor>(null);
  useLayoutEffect(() => {
    editor.current = new Editor(host.current!, draft, setDraft, () => runButton.current!.click());
    // On a touch screen, the focus would open the keyboard.
    if (!matchMedia("(pointer: coarse)").matches) editor.current.view.focus();
    return () => editor.current!.view.destroy();
  }, []);

  // SQL from a link is only shown: anyone can write a link.
  const linked = params.get("sql");
  useEffect(() => {
    if (linked === null) return;
    editor.current!.setText(linked);
    location.replace(link("query"));
  }, [linked]);

  const schema = useLoad(
    async (signal) => (reads ? loadSchema(node.level, signal) : []),
    [finishedId, node.level],
  ).data;
  useEffect(() => editor.current!.setSchema(schema ?? []), [schema]);

  function start(kind: Run["kind"]) {
    const sql = kind === "results" ? editor.current!.script() : editor.current!.statement();
    if (!sql || running) return;
    setRun({ id: (run?.id ?? 0) + 1, kind, sql, level, limit });
    setRecent([sql, ...recent.filter((old) => old !== sql)].slice(0, HISTORY_LENGTH));
  }

  function switchLive(on: boolean) {
    setLive(on);
    if (on) start("live");
  }

  /** A key that stays down would run the SQL again and again. */
  function ignoreHeldKey(event: KeyboardEvent) {
    const runs = event.ctrlKey || event.metaKey || event.target === runButton.current;
    if (!event.repeat || event.key !== "Enter" || !runs) return;
    event.preventDefault();
    event.stopPropagation();
  }

  const output = run && { ...run, onDone: () => setFinishedId(run.id) };
  return (
    <div class="query-layout">
      <div class="stack">
        <div class="card unclipped" onKeyDownCapture={ignoreHeldKey}>
          <div class="editor" ref={host} />
          <footer class="row">
            <button
              ref={runButton}
              class="primary"
              aria-disabled={running}
              // A quick write can finish between the two clicks of a double click.
              onClick={({ detail }) => detail < 2 && start(live ? "live" : "results")}
            >
              Run
            </button>
            {running ? (
              <button onClick={() => setRun({ ...run, kind: "cancelled" })}>Cancel</button>
            ) : (
              reads && <button onClick={() => start("plan")}>Explain</button>
            )}
            {reads && <Switch label="Live" value={live} disabled={running} onChange={switchLive} />}
            <div class="row end settings">
              <Select
                label="Read level"
                options={LEVELS}
                value={level}
                disabled={live}
                onChange={setLevel}
              />
              <Select
                label="Row limit"
                options={LIMITS}
                describe={count}
                value={limit}
                onChange={setLimit}
              />
            </div>
          </footer>
        </div>
        {!output && (
          <Empty title="Results appear here">
            <kbd>Ctrl</kbd> or <kbd>⌘</kbd> + <kbd>Enter</kbd> runs the selection, or else all
            statements.
          </Empty>
        )}
        {output?.kind === "results" && <Results key={output.id} {...output} />}
        {output?.kind === "live" && <LiveResult key={output.id} {...output} paused={!live} />}
        {output?.kind === "plan" && <Plan key={output.id} {...output} />}
        {output?.kind === "cancelled" && (
          <Notice tone="warn" title="Cancelled">
            A write that was already sent may still be applied.
          </Notice>
        )}
      </div>
      <div class="stack reference">
        <Tables tables={schema?.filter(hasRows) ?? []} />
        <Card
          title="History"
          actions={
            recent.length > 0 && (
              <button class="quiet" onClick={() => setRecent([])}>
                Clear
              </button>
            )
          }
        >
          {recent.length ? (
            <div class="history scroll">
              {recent.map((sql) => (
                <button onClick={() => editor.current!.setText(sql)}>
                  <code>{sql.slice(0, 200)}</code>
                </button>
              ))}
            </div>
          ) : (
            <Empty title="No queries yet">The history stays in this browser.</Empty>
          )}
        </Card>
      </div>
    </div>
  );
}
