// A smoke test on Deno.
// packages: deno@2.9.6
// command: deno run -A

import "./_smoke.mjs";
