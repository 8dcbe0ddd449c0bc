#!/usr/bin/env node
/** The command line tool: `npx quorumlite --help`. */

import { dirname, join } from "node:path";
import { libraryPath, native } from "./native.js";

// The executable is Node.js, so `run` cannot find the extension beside it.
const suffix = { win32: "dll", darwin: "dylib" }[process.platform as string] ?? "so";
process.env.QUORUMLITE_EXTENSION ??= join(dirname(libraryPath), `quorumlite.${suffix}`);

// Nothing here may touch process.stdin or process.stdout: Node.js would make their descriptors non-blocking.
process.exit(native.runTool(process.argv.slice(2)));
