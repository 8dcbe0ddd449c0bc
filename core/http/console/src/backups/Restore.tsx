import { useState } from "preact/hooks";
import { upload } from "../api/files";
import { check } from "../api/sql";
import { bytes } from "../format";
import { Notice } from "../ui/basics";
import { Dialog } from "../ui/Dialog";

export function Restore({ database = "the default database" }: { database?: string }) {
  const [file, setFile] = useState<File>();
  const [confirming, setConfirming] = useState(false);
  const [sent, setSent] = useState<number>();
  const [done, setDone] = useState<{ name: string; warnings: string[] }>();

  async function restore(file: File) {
    setDone(undefined);
    setSent(0);
    const answer = await upload("/db/load", file, setSent).finally(() => setSent(undefined));
    check(answer).results?.forEach(check);
    setDone({ name: file.name, warnings: answer.warnings ?? [] });
  }

  return (
    <>
      <div class="body stack">
        <p class="muted">Choose or drop a SQLite file or a SQL script, with or without gzip.</p>
        <input
          type="file"
          aria-label="File to restore"
          onChange={(event) => setFile(event.currentTarget.files?.[0])}
        />
        {done && <Notice tone="good" title={`Restored ${done.name} into ${database}`} />}
        {done?.warnings.map((warning) => (
          <Notice tone="warn" title="Check the settings">
            {warning}
          </Notice>
        ))}
      </div>
      <footer>
        <button class="danger" disabled={!file} onClick={() => setConfirming(true)}>
          Restore
        </button>
      </footer>
      {file && confirming && (
        <Dialog
          title={`Restore ${file.name} into ${database}?`}
          verb="Restore"
          danger
          onSubmit={() => restore(file)}
          onClose={() => setConfirming(false)}
        >
          <p>
            A SQLite file <strong>replaces all of {database} on every node</strong>. A script runs
            on the existing data. Neither can be undone.
          </p>
          {sent !== undefined &&
            (sent < file.size ? (
              <label key="upload" class="labelled">
                Uploaded {bytes(sent)} of {bytes(file.size)}
                <progress value={sent} max={file.size} />
              </label>
            ) : (
              <label key="load" class="labelled">
                Checking and replicating…
                <progress />
              </label>
            ))}
        </Dialog>
      )}
    </>
  );
}
