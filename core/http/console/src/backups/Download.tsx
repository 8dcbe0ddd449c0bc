import { useState } from "preact/hooks";
import { download } from "../api/files";
import { useAction } from "../hooks";
import { useNode } from "../node";
import { ErrorNotice } from "../ui/basics";
import { Select, Switch } from "../ui/controls";

export function Download({ database }: { database?: string }) {
  const { serving } = useNode().session;
  const [format, setFormat] = useState("SQLite file");
  const [compress, setCompress] = useState(false);
  const [vacuum, setVacuum] = useState(false);
  const { busy, error, run } = useAction();
  const subject = database ?? "the default database";
  const script = format === "SQL script";

  function start() {
    const flags = [
      script ? "fmt=sql" : vacuum && "vacuum",
      compress && "compress",
      !serving && "noleader",
    ];
    const time = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
    const stem = ["quorumlite", database?.replaceAll("/", "_"), time].filter(Boolean).join("-");
    const name = `${stem}.${script ? "sql" : "db"}${compress ? ".gz" : ""}`;
    return download(name, `/db/backup?${flags.filter(Boolean).join("&")}`);
  }

  return (
    <>
      <div class="body stack">
        <p class="muted">
          {serving
            ? `A consistent copy of ${subject} that includes every acknowledged write.`
            : `This node’s own copy of ${subject}, which may lack the latest writes.`}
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
