// A smoke test on Bun.
// packages: bun@1.5.0
// command: bun

import "./_smoke.mjs";
