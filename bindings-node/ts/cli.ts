#!/usr/bin/env node
/** The command line tool: `npx quorumlite --help`. */

import { native } from "./native.js";

// `run` falls back on this copy for an application that does not depend on the package.
process.env.QUORUMLITE_NODE_PACKAGE = __dirname;

// Nothing here may touch process.stdin or process.stdout: Node.js would make their descriptors non-blocking.
process.exit(native.runTool(process.argv.slice(2)));
