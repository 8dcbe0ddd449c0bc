import { useState } from "preact/hooks";
import { download } from "../api/files";
import { useAction } from "../hooks";
import { useNode } from "../node";
import { ErrorNotice } from "../ui/basics";
import { Select, Switch } from "../ui/controls";

export function Download() {
  const { serving } = useNode().session;
  const [format, setFormat] = useState("SQLite file");
  const [compress, setCompress] = useState(false);
  const [vacuum, setVacuum] = useState(false);
  const { busy, error, run } = useAction();
  const script = format === "SQL script";

  function start() {
    const flags = [
      script ? "fmt=sql" : vacuum && "vacuum",
      compress && "compress",
      !serving && "noleader",
    ];
    const time = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
    const name = `quorumlite-${time}.${script ? "sql" : "db"}${compress ? ".gz" : ""}`;
    return download(name, `/db/backup?${flags.filter(Boolean).join("&")}`);
  }

  return (
    <>
      <div class="body stack">
        <p class="muted">
          {serving
            ? "A consistent copy that includes every acknowledged write."
            : "This node’s own copy, which may lack the latest writes."}
        </p>
        <Select
          label="Format"
          options={["SQLite file", "SQL script"]}
          value={format}
          onChange={setFormat}
        />
        <Switch label="Compress with gzip" value={compress} onChange={setCompress} />
        <Switch
          label="Remove free pages"
          value={vacuum && !script}
          disabled={script}
          onChange={setVacuum}
        />
        <ErrorNotice error={error} />
      </div>
      <footer>
        <button class="primary" disabled={busy} onClick={() => run(start)}>
          {busy ? "Downloading…" : "Download"}
        </button>
      </footer>
    </>
  );
}
