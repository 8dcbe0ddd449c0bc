// Run by prisma.mjs, with mocha, beside the client that was generated from its schema.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { PrismaQuorumlite } from "quorumlite/prisma";
import { Prisma, PrismaClient } from "./client/index.js";

const PERSON = `(
  "id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "email" TEXT NOT NULL, "balance" INTEGER NOT NULL DEFAULT 0,
  "big" BIGINT, "share" REAL, "price" DECIMAL, "active" BOOLEAN, "born" DATETIME, "photo" BLOB, "extra" JSONB)`;
const INDEX = 'CREATE UNIQUE INDEX "Person_email_key" ON "Person"("email");';
const TABLES = `
  CREATE TABLE "Person" ${PERSON}; ${INDEX}
  CREATE TABLE "Post" ("id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "title" TEXT NOT NULL,
    "authorId" INTEGER NOT NULL REFERENCES "Person" ("id") ON DELETE CASCADE);`;
// As `prisma migrate` rebuilds a table.
const REBUILD = `
  PRAGMA defer_foreign_keys=ON; PRAGMA foreign_keys=OFF;
  CREATE TABLE "new_Person" ${PERSON};
  INSERT INTO "new_Person" SELECT * FROM "Person";
  DROP TABLE "Person"; ALTER TABLE "new_Person" RENAME TO "Person"; ${INDEX}
  PRAGMA foreign_keys=ON; PRAGMA defer_foreign_keys=OFF;`;

let dir, direct, prisma;
const withPosts = (email) => ({
  data: { email, posts: { create: [{ title: "a" }, { title: "b" }] } },
  include: { posts: true },
});

beforeEach(async () => {
  dir = mkdtempSync("data-");
  const adapter = new PrismaQuorumlite({ dir, node: { timeoutMs: 60_000 } });
  direct = await adapter.connect();
  await direct.executeScript(TABLES);
  prisma = new PrismaClient({ adapter, transactionOptions: { maxWait: 60_000, timeout: 60_000 } });
});

afterEach(async () => {
  await prisma.$disconnect();
  await direct.dispose();
  rmSync(dir, { recursive: true });
});

it("every type round-trips", async () => {
  const data = {
    email: "ann",
    balance: -3,
    big: 2n ** 62n + 1n,
    share: 2,
    price: new Prisma.Decimal("1.25"),
    active: true,
    born: new Date("1990-01-02T03:04:05.678Z"),
    photo: Uint8Array.of(0, 255),
    extra: { a: [1, null] },
  };
  assert.deepEqual(await prisma.person.create({ data }), { id: 1, ...data });
  const where = { born: { lte: data.born }, big: data.big, active: true };
  assert.deepEqual(await prisma.person.findMany({ where }), [{ id: 1, ...data }]);
  assert.deepEqual(await prisma.$queryRaw`SELECT count(*) AS n, born || '' AS born FROM Person`, [
    { n: 1n, born: "1990-01-02T03:04:05.678+00:00" },
  ]);
});

it("nested writes, relations, aggregates and counts", async () => {
  const ann = await prisma.person.create(withPosts("ann"));
  assert.deepEqual(
    ann.posts.map((post) => post.title),
    ["a", "b"],
  );
  const data = Array.from({ length: 2500 }, (_, i) => ({ email: `p${i}`, balance: 2 }));
  assert.deepEqual(await prisma.person.createMany({ data }), { count: 2500 });
  assert.equal((await prisma.person.findMany({ include: { posts: true } })).length, 2501);
  assert.deepEqual(await prisma.person.aggregate({ _sum: { balance: true } }), {
    _sum: { balance: 5000 },
  });
  await prisma.person.delete({ where: { id: ann.id } });
  assert.equal(await prisma.post.count(), 0);
});

it("errors have Prisma's codes", async () => {
  await prisma.person.create({ data: { email: "ann" } });
  await assert.rejects(prisma.person.create(withPosts("ann")), {
    code: "P2002",
    message: /`email`/,
  });
  await assert.rejects(prisma.post.create({ data: { title: "a", authorId: 9 } }), {
    code: "P2003",
  });
  await direct.executeScript("ALTER TABLE Person DROP big; DROP TABLE Post");
  await assert.rejects(prisma.post.findMany(), { code: "P2021" });
  await assert.rejects(prisma.person.findMany(), { code: "P2022" });
});

it("a transaction rolls back, and a nested one by itself", async () => {
  const mine = new Error("mine");
  const failing = (email) => async (tx) => {
    await tx.person.create({ data: { email } });
    throw mine;
  };
  await assert.rejects(prisma.$transaction(failing("ann")), mine);
  await prisma.$transaction(async (tx) => {
    await tx.person.create({ data: { email: "bob" } });
    await assert.rejects(tx.$transaction(failing("cy")), mine);
  });
  assert.deepEqual(await prisma.person.findMany({ select: { email: true } }), [{ email: "bob" }]);
});

it("nothing is written after an error rolls the transaction back", async () => {
  await prisma.person.create({ data: { email: "ann" } });
  const goingOn = prisma.$transaction(async (tx) => {
    await tx.$executeRaw`INSERT OR ROLLBACK INTO Person(email) VALUES ('ann')`.catch(() => {});
    await tx.person.create({ data: { email: "bob" } });
  });
  await assert.rejects(goingOn, /rolled back by an error/);
  assert.equal(await prisma.person.count(), 1);
});

it("a conflict is P2034, and nothing of it is applied", async () => {
  const where = { id: (await prisma.person.create({ data: { email: "ann", balance: 1 } })).id };
  const session = { transactionMode: "deferred" };
  const deferred = new PrismaClient({
    adapter: new PrismaQuorumlite({ dir, node: { timeoutMs: 60_000 }, session }),
  });
  const overtaken = deferred.$transaction(async (tx) => {
    const { balance } = await tx.person.findUniqueOrThrow({ where });
    await prisma.person.update({ where, data: { balance: 10 } });
    await tx.person.update({ where, data: { balance: 2 * balance } });
  });
  await assert.rejects(overtaken, { code: "P2034" }).finally(() => deferred.$disconnect());
  assert.equal((await prisma.person.findUnique({ where })).balance, 10);
});

it("a migration that rebuilds a table keeps the rows that refer to it", async () => {
  await prisma.person.create(withPosts("ann"));
  await direct.executeScript(REBUILD);
  assert.equal(await prisma.post.count({ where: { author: { email: "ann" } } }), 2);
});

it("a burst of transactions on one row succeeds", async () => {
  const where = { id: (await prisma.person.create({ data: { email: "ann" } })).id };
  const raise = async (tx) => {
    const { balance } = await tx.person.findUniqueOrThrow({ where });
    await sleep(20);
    await tx.person.update({ where, data: { balance: balance + 1 } });
  };
  await Promise.all(Array.from({ length: 100 }, () => prisma.$transaction(raise)));
  assert.equal((await prisma.person.findUnique({ where })).balance, 100);
});

it("a unique index on an expression is P2002 too", async () => {
  await direct.executeScript("CREATE UNIQUE INDEX lowered ON Person(lower(email))");
  await prisma.person.create({ data: { email: "ann" } });
  await assert.rejects(prisma.person.create({ data: { email: "Ann" } }), {
    code: "P2002",
    message: /lowered/,
  });
});
