// Loads the VFS into each SQLite of a Node.js, Bun or Deno process under `quorumlite run`.
// Drivers are recognized by their native addons, because a bundler changes everything else.

const { readFileSync } = require("node:fs");
const { isBuiltin } = require("node:module");
const { resolve } = require("node:path");

// A parent process may have dropped these from the environment.
for (const entry of readFileSync(resolve(__dirname, "variables"), "utf8").split("\0").slice(0, -1)) {
  const equals = entry.indexOf("=");
  process.env[entry.slice(0, equals)] ??= entry.slice(equals + 1);
}

const extension = process.env.QUORUMLITE_EXTENSION;
const { dlopen, emitWarning } = process;

function loadInto(scratch) {
  scratch.loadExtension(extension);
  scratch.close();
}

/** Adds the VFS to a loaded library if it exports SQLite's functions, as the driver `sqlite3` does. */
function registerIn(library) {
  dlopen.call(process, { exports: { library } }, extension);
}

process.dlopen = function (module, library, ...flags) {
  dlopen.call(this, module, library, ...flags);
  const addon = module.exports;
  if (addon?.databaseLoadExtension) {
    // libSQL.
    const scratch = addon.databaseOpen(":memory:", "", "aes256cbc", "", 0, "");
    addon.databaseLoadExtension.call(scratch, extension);
    addon.databaseClose.call(scratch);
  } else if (addon?.StatementIterator && addon.Database) {
    // better-sqlite3. Its arguments differ between versions, and those from the eighth on provide content.
    let hasVfs = false;
    addon.Database = new Proxy(addon.Database, {
      construct(Database, args) {
        if (!hasVfs) loadInto(new Database(":memory:", ...args.map((it, at) => (at < 7 ? it : null)).slice(1)));
        hasVfs = true;
        return new Database(...args);
      },
    });
  } else registerIn(library);
};

if (globalThis.Deno) {
  const open = Deno.dlopen;
  Deno.dlopen = (library, symbols) => {
    const opened = open(library, symbols);
    registerIn(library instanceof URL ? require("node:url").fileURLToPath(library) : library);
    return opened;
  };
}

if (globalThis.Bun) loadInto(new (require("bun:sqlite").Database)(":memory:"));
else if (isBuiltin?.("node:sqlite")) {
  // The application may not use the module, so it must not be told that this is experimental.
  process.emitWarning = () => {};
  const { DatabaseSync } = require("node:sqlite");
  process.emitWarning = emitWarning;
  loadInto(new DatabaseSync(":memory:", { allowExtension: true }));
}
