// Bundles the console into dist/. With --check, fails if dist/ differs from a new build.

import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { build } from "esbuild";
// The output of node:zlib depends on the Node.js version and the processor.
import { gzipSync } from "fflate";
import { runbooks } from "./runbooks.mjs";

const MAX_BYTES = 400_000;

const { outputFiles, metafile } = await build({
  entryPoints: [
    { in: "src/main.tsx", out: "console" },
    { in: "src/styles/index.css", out: "console" },
    "src/index.html",
    "src/icon.svg",
  ],
  loader: { ".html": "copy", ".svg": "copy" },
  banner: { js: "// The licences of the bundled libraries are in licenses.txt." },
  target: ["chrome123", "firefox124", "safari17.5"],
  format: "esm",
  outdir: "dist",
  bundle: true,
  minify: true,
  metafile: true,
  write: false,
});

function licenses() {
  const folders = Object.keys(metafile.inputs).flatMap(
    (path) => path.match(/^.*node_modules\/(?:@[^/]+\/)?[^/]+/) ?? [],
  );
  const notices = [...new Set(folders)].sort().map((folder) => {
    const { name, version, license } = JSON.parse(readFileSync(`${folder}/package.json`, "utf8"));
    assert.equal(license, "MIT", `review the licence of ${name} before bundling it`);
    return `---- ${name} ${version}\n\n${readFileSync(`${folder}/LICENSE`, "utf8").trim()}\n`;
  });
  return ["The Quorumlite console includes these libraries.\n", ...notices]
    .join("\n")
    .replaceAll("\r", "");
}

const files = new Map([["licenses.txt", Buffer.from(licenses())]]);
for (const { path, contents } of [...outputFiles, runbooks()]) {
  files.set(`${basename(path)}.gz`, gzipSync(contents, { level: 9, mtime: 0 }));
}

const size = [...files.values()].reduce((sum, bytes) => sum + bytes.length, 0);
console.log(`The console has ${size} of at most ${MAX_BYTES} bytes.`);
assert(size <= MAX_BYTES, "the console is too large");

if (process.argv.includes("--check")) {
  const message = "dist/ is out of date: run `make console`";
  assert.deepEqual(readdirSync("dist").sort(), [...files.keys()].sort(), message);
  for (const [name, bytes] of files) assert(readFileSync(`dist/${name}`).equals(bytes), message);
} else {
  rmSync("dist", { recursive: true, force: true });
  mkdirSync("dist");
  for (const [name, bytes] of files) writeFileSync(`dist/${name}`, bytes);
}
