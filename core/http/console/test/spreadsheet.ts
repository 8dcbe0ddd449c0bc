import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

/** Opens a file in LibreOffice, and returns what its cells show, as CSV that quotes only text. */
export function openInCalc(name: string, content: Buffer): string {
  const folder = mkdtempSync(join(tmpdir(), "quorumlite-calc-"));
  try {
    writeFileSync(join(folder, name), content);
    execFileSync(
      "soffice",
      [
        `-env:UserInstallation=${pathToFileURL(join(folder, "profile"))}`,
        "--headless",
        "--convert-to",
        "txt:Text - txt - csv (StarCalc):44,34,76,1,,1033,true",
        name,
      ],
      { cwd: folder, stdio: "pipe" },
    );
    return readFileSync(join(folder, name.replace(/\w+$/, "txt")), "utf8");
  } finally {
    rmSync(folder, { recursive: true });
  }
}
