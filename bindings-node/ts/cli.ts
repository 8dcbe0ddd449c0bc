#!/usr/bin/env node
/** The command line tool: `npx quorumlite --help`. */

import { native } from "./native.js";

// Nothing here may touch process.stdin or process.stdout: Node.js would make their descriptors non-blocking.
process.exit(native.runTool(process.argv.slice(2)));
