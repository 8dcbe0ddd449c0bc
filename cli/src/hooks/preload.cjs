// Loads the VFS into the SQLite drivers of each Node.js process and worker under `quorumlite run`.

const { readFileSync } = require("node:fs");
const { createRequire } = require("node:module");
const { resolve } = require("node:path");

/** Finds the application's quorumlite, or else the one that started this process. */
function find() {
  for (const folder of [process.argv[1], ".", process.env.QUORUMLITE_NODE_PACKAGE]) {
    try {
      if (folder) return createRequire(resolve(folder, "index.js")).resolve("quorumlite/register");
    } catch {
      // Try the next folder.
    }
  }
}

// A parent process may have dropped these from the environment.
for (const entry of readFileSync(resolve(__dirname, "variables"), "utf8").split("\0").slice(0, -1)) {
  const equals = entry.indexOf("=");
  process.env[entry.slice(0, equals)] ??= entry.slice(equals + 1);
}

if (process.env.QUORUMLITE_VFS) {
  const register = find();
  if (register) require(register);
  else {
    console.error(
      `quorumlite: warning: SQLite is not replicated in ${process.argv[1] ?? process.execPath}: ` +
        "install the package quorumlite there",
    );
  }
}
