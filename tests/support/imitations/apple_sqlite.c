/* SQLite as Apple builds it: it checks its arguments, loads no extensions and refuses automatic ones. */

#define SQLITE_ENABLE_API_ARMOR 1
#define SQLITE_OMIT_LOAD_EXTENSION 1

#define sqlite3_auto_extension replaced_auto_extension
#include "sqlite3.c"
#undef sqlite3_auto_extension

int sqlite3_auto_extension(void (*entry_point)(void)) { return SQLITE_MISUSE; }

/* An interpreter that was built with extensions could not import sqlite3 without these. */
#ifdef NEEDS_EXTENSION_SYMBOLS
int sqlite3_enable_load_extension(sqlite3 *db, int on) { return SQLITE_MISUSE; }
int sqlite3_load_extension(sqlite3 *db, const char *file, const char *entry_point, char **error) {
    return SQLITE_MISUSE;
}
#endif
