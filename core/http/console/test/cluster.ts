// Three `quorumlite serve` processes in a temporary folder.

import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";

export const TARGET = resolve(process.env.CARGO_TARGET_DIR ?? "../../../target");
export const PASSWORD = "console-test";

const USERS = { admin: ["all"], reader: ["ui", "query"], monitor: ["ui", "status"] };
const IDS = ["n1", "n2", "n3"] as const;

export type User = keyof typeof USERS;
export type Id = (typeof IDS)[number];

export class Cluster {
  readonly folder = mkdtempSync(join(tmpdir(), "quorumlite-console-"));
  private readonly processes = new Map<string, ChildProcess>();
  private addresses: string[] = [];

  async start() {
    const users = Object.entries(USERS).map(([username, perms]) => ({
      username,
      password: PASSWORD,
      perms,
    }));
    writeFileSync(join(this.folder, "users.json"), JSON.stringify(users), { mode: 0o600 });
    this.addresses = await freeAddresses(2 * IDS.length);
    for (const id of IDS) await this.serve(id);
  }

  address(id: Id) {
    return this.addresses[IDS.indexOf(id)];
  }

  url(id: Id) {
    return `http://${this.addresses[IDS.length + IDS.indexOf(id)]}`;
  }

  async serve(id: Id, hasBackups = true) {
    const options = {
      "node-id": id,
      listen: this.address(id),
      http: new URL(this.url(id)).host,
      "http-users": "users.json",
      ...(hasBackups && { backups: join(this.folder, "backups") }),
      ...(id !== "n1" && { join: this.addresses[0] }),
    };
    await this.spawn(id, [
      "serve",
      id,
      ...Object.entries(options).map(([name, value]) => `--${name}=${value}`),
    ]);
  }

  /** Starts the program, and returns its first line of output. */
  spawn(name: string, args: string[], input?: string): Promise<string> {
    const secret = args[0] === "serve" ? "the secret of the console's test" : undefined;
    const child = spawn(join(TARGET, "debug", "quorumlite"), args, {
      cwd: this.folder,
      env: { ...process.env, QUORUMLITE_SECRET: secret },
      stdio: ["pipe", "pipe", "inherit"],
    });
    this.processes.set(name, child);
    if (input) child.stdin.write(input);
    return new Promise((resolve, reject) => {
      createInterface(child.stdout).once("line", resolve);
      child
        .once("error", reject)
        .once("exit", (code) => reject(new Error(`${name} exited with ${code}`)));
    });
  }

  async kill(name: string) {
    const child = this.processes.get(name);
    if (child?.pid && child.kill("SIGKILL")) await once(child, "exit");
  }

  async stop() {
    await Promise.all([...this.processes.keys()].map((name) => this.kill(name)));
    rmSync(this.folder, { recursive: true });
  }

  /** Sends a request to n1, and returns the body of the response. */
  async request(method: string, path: string, body?: unknown): Promise<string> {
    const response = await fetch(this.url("n1") + path, {
      method,
      headers: {
        Authorization: `Basic ${btoa(`admin:${PASSWORD}`)}`,
        "Content-Type": "application/json",
      },
      body: JSON.stringify(body),
    });
    const text = await response.text();
    assert.equal(response.status, 200, text);
    return text;
  }

  /** Runs SQL through n1, and returns the first value of the result. */
  async sql(sql: string, db = "main"): Promise<unknown> {
    const text = await this.request("POST", `/db/request?${new URLSearchParams({ db })}`, [sql]);
    const [result] = JSON.parse(text).results;
    assert.ifError(result.error);
    return result.values?.[0][0];
  }
}

async function freeAddresses(count: number): Promise<string[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const addresses = servers.map((server) => `127.0.0.1:${(server.address() as AddressInfo).port}`);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return addresses;
}
