/* Runs each argument as SQL on app.db, and waits for a line of input at the argument "pause". */

#include <sqlite3.h>
#include <stdio.h>
#include <string.h>

int main(int count, char **arguments) {
    sqlite3 *db;
    if (sqlite3_config(SQLITE_CONFIG_MULTITHREAD) != SQLITE_OK) {
        fputs("SQLite was initialized before main\n", stderr);
        return 2;
    }
    int code = sqlite3_open("app.db", &db);
    for (int at = 1; at < count && code == SQLITE_OK; at++) {
        if (strcmp(arguments[at], "pause") == 0) getchar();
        else code = sqlite3_exec(db, arguments[at], NULL, NULL, NULL);
    }
    if (code != SQLITE_OK) fprintf(stderr, "%s\n", sqlite3_errmsg(db));
    sqlite3_close(db);
    return code != SQLITE_OK;
}
