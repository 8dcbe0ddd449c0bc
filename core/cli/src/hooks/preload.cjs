// Loads the VFS into each SQLite of a Node.js, Bun or Deno process under `quorumlite run`.
// Drivers are recognized by their native addons, because a bundler changes everything else.
//
// A write with RETURNING commits after its last row. Most drivers' `get` stops at the first, and
// ignores a failure of the commit. For such a statement, we make it call `all` instead.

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
    // libSQL.
    const scratch = addon.databaseOpen(":memory:", "", "aes256cbc", "", 0, "");
    addon.databaseLoadExtension.call(scratch, extension);
    addon.databaseClose.call(scratch);
  } else if (addon?.StatementIterator && addon.Database) {
    // better-sqlite3. Its arguments differ between versions, and those from the eighth on provide content.
    let hasVfs = false;
    checkCommitsOfBetterSqlite3(addon.Database);
    addon.Database = new Proxy(addon.Database, {
      construct(Database, args) {
        if (!hasVfs) loadInto(new Database(":memory:", ...args.map((it, at) => (at < 7 ? it : null)).slice(1)));
        hasVfs = true;
        return new Database(...args);
      },
    });
  } else {
    if (addon?.Database?.prototype?.parallelize && addon.OPEN_FULLMUTEX) {
      checkCommitsOfSqlite3(addon.Database);
    }
    registerIn(library);
  }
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
  checkCommitsOfNodeSqlite(DatabaseSync);
}
