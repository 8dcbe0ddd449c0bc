// Prisma's client on `quorumlite/prisma`. The tests of that client need their workspace built, and an engine that is downloaded:
// so this is a scenario of ours, prisma-scenario.mjs.

import { execFileSync } from "node:child_process";
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { TSC } from "../scripts/platform.mjs";
import { HERE, mocha, project, write } from "./support.mjs";

// Prisma 8 has no driver adapters.
const VERSION = "7.10.1";

const SCHEMA = `
generator client {
  provider = "prisma-client-js"
  output   = "./client"
}
datasource db {
  provider = "sqlite"
}
model Person {
  id      Int       @id @default(autoincrement())
  email   String    @unique
  balance Int       @default(0)
  big     BigInt?
  share   Float?
  price   Decimal?
  active  Boolean?
  born    DateTime?
  photo   Bytes?
  extra   Json?
  posts   Post[]
}
model Post {
  id       Int    @id @default(autoincrement())
  title    String
  author   Person @relation(fields: [authorId], references: [id], onDelete: Cascade)
  authorId Int
}
`;

const TYPES = `
import { PrismaQuorumlite } from "quorumlite/prisma";
import { PrismaClient } from "./client/index.js";

new PrismaClient({ adapter: new PrismaQuorumlite({ dir: "data" }) });
`;

export default function () {
  const dir = project("prisma", { prisma: VERSION, "@prisma/client": VERSION, mocha: "12" });
  write(join(dir, "schema.prisma"), SCHEMA);
  write(join(dir, "types.mts"), TYPES);
  // The engine for migrations is not needed, and would be downloaded.
  const env = {
    ...process.env,
    PRISMA_SCHEMA_ENGINE_BINARY: process.execPath,
    CHECKPOINT_DISABLE: "1",
  };
  const node = (...args) =>
    execFileSync(process.execPath, args, { cwd: dir, env, encoding: "utf8" });
  node("node_modules/prisma/build/index.js", "generate");
  node(TSC, "--strict", "--noEmit", "--skipLibCheck", "--module", "nodenext", "types.mts");
  copyFileSync(join(HERE, "prisma-scenario.mjs"), join(dir, "scenario.mjs"));
  return mocha(dir, ["scenario.mjs"]);
}
