#!/bin/sh
# @prisma/adapter-libsql 7.10.1 has a case for "no such table" (TableDoesNotExist, P2021) that a local
# database never reaches, because libSQL's message starts with "SQLITE_ERROR: ".
# Output seen on Linux x64: "sqlite SQLITE_ERROR: no such table: missing".
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
npm install --silent --prefix "$dir" @prisma/adapter-libsql@7.10.1
cd "$dir"
grep -q 'startsWith("no such table")' node_modules/@prisma/adapter-libsql/dist/index-node.mjs
seen=$(node --input-type=module --eval '
    import { PrismaLibSql } from "@prisma/adapter-libsql";
    const adapter = await new PrismaLibSql({ url: ":memory:" }).connect();
    await adapter
        .queryRaw({ sql: "SELECT * FROM missing", args: [], argTypes: [] })
        .catch(({ cause }) => console.log(cause.kind, cause.originalMessage))')
echo "$seen"
[ "$seen" = "sqlite SQLITE_ERROR: no such table: missing" ]
