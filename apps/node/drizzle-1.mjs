// The release candidates of Drizzle and drizzle-kit 1.0.
// packages: drizzle-orm@1.0.0-rc.6 drizzle-kit@1.0.0-rc.6 better-sqlite3@13.2.0 node@26.15.1

import "./_drizzle.mjs";
