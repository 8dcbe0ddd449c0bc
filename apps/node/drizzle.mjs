// The stable versions of Drizzle and drizzle-kit.
// packages: drizzle-orm@0.45.4 drizzle-kit@0.31.11 better-sqlite3@13.2.0 node@26.15.1

import "./_drizzle.mjs";
