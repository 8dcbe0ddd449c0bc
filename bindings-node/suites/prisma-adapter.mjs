// The tests of Prisma's adapters for SQLite, with `quorumlite/prisma` in the place of the one for libSQL.

import { join } from "node:path";
import { project, testFiles, vitest, write } from "./support.mjs";

const VERSION = "7.9.1";
const FOLDER = "packages/adapter-libsql/src";

const FACTORY = `
  import { PrismaQuorumlite } from "quorumlite/prisma";
  export class PrismaLibSqlAdapterFactory extends PrismaQuorumlite {
    constructor({ url }) {
      super({ dir: url, libsqlErrors: true, node: { timeoutMs: 120_000 } });
    }
  }
`;

export default function () {
  const packages = { "@prisma/driver-adapter-utils": VERSION, vitest: "3", vite: "6" };
  const dir = project("prisma-adapter", packages, { type: "module" });
  testFiles("prisma", VERSION, [`${FOLDER}/libsql.test.js`], dir);
  write(join(dir, FOLDER, "libsql-node.js"), FACTORY);
  write(join(dir, FOLDER, "libsql.js"), "export class PrismaLibSqlAdapterFactoryBase {}\n");
  return vitest(dir, [`${FOLDER}/libsql.test.js`]);
}
