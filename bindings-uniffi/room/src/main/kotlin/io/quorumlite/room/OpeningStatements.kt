package io.quorumlite.room

/** Tells the read of `user_version` with which Room opens a database from the application's own. */
internal class OpeningStatements {
    /** The connection's statements so far; null once they cannot be Room's opening statements. */
    private var history: String? = ""

    /** Call this with each statement of one connection. It returns true at most once. */
    fun isVersionRead(sql: String): Boolean {
        history = history?.plus("$sql;")?.takeIf { it.length < MAX_HISTORY }
        return history?.matches(OPENING) == true
    }

    private companion object {
        const val MAX_HISTORY = 200
        val OPENING =
            Regex("PRAGMA busy_timeout;(PRAGMA (busy_timeout|journal_mode|synchronous) = \\w+;){2,3}PRAGMA user_version;")
    }
}
