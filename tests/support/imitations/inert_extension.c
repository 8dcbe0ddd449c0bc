/* An extension that reports success and registers no VFS, as ours would if it reached the wrong SQLite. */

enum { SQLITE_OK = 0 };

int sqlite3_quorumlite_init(void) { return SQLITE_OK; }

int quorumlite_register_in(void) { return SQLITE_OK; }

void *napi_register_module_v1(void *environment, void *exports) { return exports; }
