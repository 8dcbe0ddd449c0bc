// Mocha hooks that write the titles of the tests that sent SQL to `queried.json`.

const { writeFileSync } = require("node:fs");
const { resolve } = require("node:path");

const runner = resolve("node_modules/typeorm/driver/better-sqlite3/BetterSqlite3QueryRunner.js");
const { prototype } = require(runner).BetterSqlite3QueryRunner;
const { query } = prototype;
const titles = new Set();
let running;

prototype.query = function (...args) {
  if (running) titles.add(running.fullTitle());
  return query.apply(this, args);
};

exports.mochaHooks = {
  beforeEach() {
    running = this.currentTest;
  },
  afterEach() {
    running = undefined;
  },
  afterAll() {
    writeFileSync("queried.json", JSON.stringify([...titles]));
  },
};
