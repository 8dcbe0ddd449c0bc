// With QUORUMLITE_TEST_CLIENT, each suite's copy of the package calls this. It moves in-memory
// databases to directories, because only those have clients.

const assert = require("node:assert/strict");
const { mkdtempSync } = require("node:fs");
const { join } = require("node:path");

module.exports = (native, root) => {
  const { open, openShared } = native;
  const onDisk = ({ config, ...rest }) => {
    const dir = config.dir === ":memory:" ? mkdtempSync(join(root, "memory-")) : config.dir;
    return { ...rest, config: { ...config, dir } };
  };
  const checked = (outcome) => {
    assert.ok(!outcome.value?.isOwner(), "QUORUMLITE_TEST_CLIENT has no effect");
    return outcome;
  };
  native.open = async (options, cancel) => checked(await open(onDisk(options), cancel));
  native.openShared = (options) => checked(openShared(onDisk(options)));
};
