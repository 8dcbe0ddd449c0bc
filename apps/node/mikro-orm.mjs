// A blog with concurrent units of work. MikroORM depends on its own version of better-sqlite3.
// packages: @mikro-orm/core@7.2.16 @mikro-orm/sqlite@7.2.16 node@26.15.1

import assert from "node:assert/strict";
import { MikroORM, UniqueConstraintViolationException, defineEntity, p } from "@mikro-orm/sqlite";
import { concurrently, range, result } from "./_support.mjs";

const id = () => p.integer().primary();
const Author = defineEntity({
  name: "Author",
  properties: {
    id: id(),
    name: p.string().unique(),
    posts: p.integer().default(0),
    version: p.integer().version(),
  },
});
const Tag = defineEntity({ name: "Tag", properties: { id: id(), name: p.string().unique() } });
const Post = defineEntity({
  name: "Post",
  properties: {
    id: id(),
    meta: p.json(),
    published: p.datetime(),
    author: () => p.manyToOne(Author).deleteRule("cascade"),
    tags: () => p.manyToMany(Tag),
  },
});

const orm = await MikroORM.init({ dbName: "app.db", entities: [Author, Tag, Post] });
await orm.schema.update();
await orm.em.fork().insertMany(
  Author,
  range(5).map((i) => ({ name: `a${i}` })),
);
await assert.rejects(
  orm.em.fork().insert(Author, { name: "a0" }),
  UniqueConstraintViolationException,
);

await concurrently(8, 800, (i) =>
  orm.em.fork().transactional(async (em) => {
    const author = await em.findOneOrFail(Author, { name: `a${i % 5}` });
    const tag = await em.upsert(Tag, { name: `t${i % 7}` });
    author.posts += 1;
    em.create(Post, { author, tags: [tag], meta: { words: i }, published: new Date(i * 1000) });
  }),
);

const em = orm.em.fork();
await em.nativeDelete(Author, { name: "a4" });
const posts = await em.find(
  Post,
  { meta: { words: { $gt: 3 } } },
  { populate: ["author", "tags"], orderBy: { published: "asc" } },
);
result({
  authors: await em.findAll(Author, { orderBy: { name: "asc" } }),
  posts: posts.map((post) => [post.published, post.author.name, post.tags[0].name]),
  schemaChanges: await orm.schema.getUpdateSchemaSQL(),
});
await orm.close();
