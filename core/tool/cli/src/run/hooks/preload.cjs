// Loads the VFS into each SQLite of a Node.js, Bun or Deno process under `quorumlite run`.
// Drivers are recognized by their native addons, because a bundler changes everything else.
//
// A write with RETURNING commits after its last row. Most drivers' `get` stops at the first, and
// ignores a failure of the commit. For such a statement, we make it call `all` instead.

const { readFileSync, writeSync } = require("node:fs");
const { isBuiltin } = require("node:module");
const { resolve } = require("node:path");

// A parent process may have dropped these from the environment.
for (const entry of readFileSync(resolve(__dirname, "variables"), "utf8").split("\0").slice(0, -1)) {
  const equals = entry.indexOf("=");
  process.env[entry.slice(0, equals)] ??= entry.slice(equals + 1);
}

const extension = process.env.QUORUMLITE_EXTENSION;
const { dlopen, emitWarning } = process;

/** Only the VFS can open this path. */
const PROBE = "/quorumlite-no-folder/quorumlite-vfs-probe";
/** The name by which Bun loads Apple's SQLite on macOS. */
const APPLE_SQLITE = "libsqlite3.dylib";

/** Ends the process, or the worker. */
function fail(driver, reason) {
  const advice = "Use a build that can load SQLite extensions.";
  writeSync(2, `quorumlite: error: the writes of ${driver} would not be replicated: ${reason}. ${advice}\n`);
  process.exit(1);
}

/** Adds the VFS to the SQLite that a loaded library exports or links to. Returns whether it could. */
function registerIn(library) {
  const exports = { library };
  dlopen.call(process, { exports }, extension);
  return exports.registered === library;
}

/** For a driver that cannot open a file or load an extension synchronously. */
function requireIn(driver, library) {
  if (!registerIn(library)) fail(driver, `${library} exports no SQLite that accepts the VFS`);
}

/** Gives a driver the VFS. `open` makes a connection. If that cannot load extensions, its SQLite may be `library`. */
function loadInto(driver, open, library) {
  try {
    const scratch = open(":memory:");
    try {
      scratch.loadExtension(extension);
    } catch (error) {
      if (!library || !registerIn(library)) throw error;
    }
    scratch.close();
  } catch (error) {
    fail(driver, error.message);
  }
  try {
    open(PROBE).close();
  } catch {
    fail(driver, "its SQLite still opens files without the VFS");
  }
}

/** The parts of SQL in which a keyword can hide, and its words. Other characters are skipped. */
const TOKENS = new RegExp(
  [
    /--[^\n]*|\/\*[^]*?(?:\*\/|$)/, // A comment.
    /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?/, // A string or a quoted name.
    /\?\d*|[$@:#][\w$\u0080-\uffff]+(?:\([^\s)]*)?/, // A parameter.
    /[\w$\u0080-\uffff]+/, // A word.
  ]
    .map((pattern) => pattern.source)
    .join("|"),
  "g",
);

/** RETURNING is a reserved word, and only a write can have it. */
function isWriteWithRows(sql) {
  // This only saves most statements from being split into tokens.
  if (!/returning/i.test(sql)) return false;
  const tokens = sql.match(TOKENS) ?? [];
  return tokens.some((token) => token.toLowerCase() === "returning");
}

function firstOfAll(...parameters) {
  return this.all(...parameters)[0];
}

function checkCommitsOfNodeSqlite({ prototype }) {
  const { prepare, createTagStore } = prototype;
  prototype.prepare = function (sql, ...options) {
    const statement = prepare.call(this, sql, ...options);
    if (isWriteWithRows(sql)) statement.get = firstOfAll;
    return statement;
  };
  if (!createTagStore) return;
  prototype.createTagStore = function (...options) {
    const store = createTagStore.apply(this, options);
    const { get } = store;
    store.get = function (strings, ...values) {
      return (isWriteWithRows(String(strings)) ? firstOfAll : get).call(this, strings, ...values);
    };
    return store;
  };
}

function checkCommitsOfBetterSqlite3({ prototype }) {
  const { prepare } = prototype;
  prototype.prepare = function (...args) {
    const statement = prepare.apply(this, args);
    if (statement.reader && statement.readonly === false) statement.get = firstOfAll;
    return statement;
  };
}

/** The package `sqlite3` assigns `Database.prototype.get` after it has loaded its addon. */
function checkCommitsOfSqlite3({ prototype }) {
  const checked = (get) =>
    function (sql, ...args) {
      const callback = args[args.length - 1];
      if (typeof callback !== "function" || !isWriteWithRows(String(sql))) {
        return get.call(this, sql, ...args);
      }
      return this.all(sql, ...args.slice(0, -1), function (error, rows) {
        callback.call(this, error, rows?.[0]);
      });
    };
  Object.defineProperty(prototype, "get", {
    configurable: true,
    enumerable: true,
    set: (get) => Object.defineProperty(prototype, "get", { value: checked(get), writable: true }),
  });
}

process.dlopen = function (module, library, ...flags) {
  dlopen.call(this, module, library, ...flags);
  const addon = module.exports;
  if (addon?.databaseLoadExtension) {
    loadInto("libSQL", (path) => {
      const db = addon.databaseOpen(path, "", "aes256cbc", "", 0, "");
      return { loadExtension: addon.databaseLoadExtension.bind(db), close: addon.databaseClose.bind(db) };
    });
  } else if (addon?.StatementIterator && addon.Database) {
    // better-sqlite3. Its arguments differ between versions, and those from the eighth on provide content.
    let hasVfs = false;
    checkCommitsOfBetterSqlite3(addon.Database);
    addon.Database = new Proxy(addon.Database, {
      construct(Database, args) {
        const options = args.map((it, at) => (at < 7 ? it : null)).slice(1);
        if (!hasVfs) loadInto("better-sqlite3", (path) => new Database(path, ...options));
        hasVfs = true;
        return new Database(...args);
      },
    });
  } else if (addon?.Database?.prototype?.parallelize && addon.OPEN_FULLMUTEX) {
    checkCommitsOfSqlite3(addon.Database);
    requireIn("sqlite3", library);
  } else {
    registerIn(library);
  }
};

if (globalThis.Deno) {
  const open = Deno.dlopen;
  Deno.dlopen = (library, symbols) => {
    const opened = open(library, symbols);
    const path = library instanceof URL ? require("node:url").fileURLToPath(library) : library;
    if ("sqlite3_open_v2" in symbols) requireIn("Deno's SQLite driver", path);
    else registerIn(path);
    return opened;
  };
}

if (globalThis.Bun) {
  const { Database } = require("bun:sqlite");
  loadInto("bun:sqlite", (path) => new Database(path), APPLE_SQLITE);
} else if (isBuiltin?.("node:sqlite")) {
  // The application may not use the module, so it must not be told that this is experimental.
  process.emitWarning = () => {};
  const { DatabaseSync } = require("node:sqlite");
  process.emitWarning = emitWarning;
  loadInto("node:sqlite", (path) => new DatabaseSync(path, { allowExtension: true }));
  checkCommitsOfNodeSqlite(DatabaseSync);
}
