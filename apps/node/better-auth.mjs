// Users sign up, sign in, create organizations and sign out, on node:sqlite.
// packages: better-auth@1.7.30 node@26.15.1

import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { betterAuth } from "better-auth";
import { getMigrations } from "better-auth/db/migration";
import { organization } from "better-auth/plugins";
import { concurrently, result } from "./_support.mjs";

const options = {
  database: new DatabaseSync("app.db"),
  baseURL: "http://localhost",
  secret: "a secret for one test run: 4f1c9b7e2d8a6035",
  emailAndPassword: { enabled: true },
  plugins: [organization()],
};
await (await getMigrations(options)).runMigrations();
const { api } = betterAuth(options);

const users = await concurrently(4, 60, async (i) => {
  const body = { name: `user ${i}`, email: `user${i}@example.com`, password: `password ${i}` };
  await api.signUpEmail({ body });
  await assert.rejects(api.signUpEmail({ body }), /already exists/);
  const response = await api.signInEmail({ body, asResponse: true });
  const headers = new Headers({ cookie: response.headers.get("set-cookie").split(";")[0] });
  await api.updateUser({ headers, body: { name: `renamed ${i}` } });
  await api.createOrganization({ headers, body: { name: `team ${i}`, slug: `team-${i}` } });
  const { slug, members } = await api.getFullOrganization({ headers });
  const sessions = await api.listSessions({ headers });
  await api.signOut({ headers });
  assert.equal(await api.getSession({ headers }), null);
  return [slug, members.map(({ role, user }) => [role, user.name]), sessions.length];
});

const { toBeCreated, toBeAdded } = await getMigrations(options);
result({ users, toBeCreated, toBeAdded });
