/** Redirection without the import and the warnings, for a native library that lacks them. */

import { spawnSync } from "node:child_process";
import { appendFileSync } from "node:fs";
import { resolve } from "node:path";
import { openOptions } from "../arguments.js";
import { native } from "../native.js";

const [env, runTool] = [process.env, native.runTool];
const NODE_OPTIONS = `--require ${__dirname}/index.js ${env.NODE_OPTIONS ?? ""}`;
Object.assign(native, {
  redirectInstall: () => ({ value: { NODE_OPTIONS } }),
  redirectResolve: resolve,
  redirectFinish() {},
  redirectIsMember: () => Boolean(env.QUORUMLITE_LISTEN),
  redirectOpen(file: string) {
    appendFileSync(file, "");
    console.error(`quorumlite: redirected ${file}`);
    const { QUORUMLITE_NODE_ID: nodeId, QUORUMLITE_LISTEN: listen } = env;
    const [join, secret] = [env.QUORUMLITE_JOIN?.split(","), env.QUORUMLITE_SECRET];
    const options = { nodeId, listen, join, secret, timeoutMs: 60_000 };
    return native.openBlocking(openOptions(`${file}.quorumlite`, options).native);
  },
  runTool(args: string[]) {
    if (args[0] !== "run") return runTool(args);
    if (args[1] === "--database") env.QUORUMLITE_DATABASES = resolve(args[2]!);
    const [program, ...rest] = args.slice(args.indexOf("--") + 1);
    env.NODE_OPTIONS = NODE_OPTIONS;
    return spawnSync(program!, rest, { stdio: "inherit" }).status ?? 1;
  },
});
