package io.quorumlite

/** Where it begins: [open]. */
public object Quorumlite {
    /**
     * Whether open nodes are closed when the JVM begins to end. It runs all its shutdown hooks at once:
     * where those of the application, or of its framework, still use a node, say `false` and close it
     * after them. May be changed until then.
     */
    @JvmStatic @Volatile public var closeAtExit: Boolean = true

    /**
     * Opens a node in a data directory. Without [Config.listen] it is standalone: a replicated log of
     * one, and no network at all. Opening a directory that is open in this process already gives
     * another handle on the same node. Cancelled, it closes again what it has begun.
     *
     * While the node is open, another SQLite (a JDBC driver, Room) finds the database file inside the
     * directory locked and leaves it alone: read through the node.
     */
    public suspend fun open(config: Config): Node {
        val checked = config.toNative()
        prepared
        return Node(opening { io.quorumlite.ffi.openNode(checked, it) })
    }

    /** Opens a standalone node. */
    public suspend fun open(dir: String): Node = open(Config(dir))

    /**
     * Has [callback] called with what nodes log at [level] and above, on a thread of its own. Nothing is
     * logged before; [LogLevel.OFF] ends it. Called again, it changes both. Call it before nodes are opened.
     * No node waits for the callback: where it is slow, records are lost, and one says how many.
     */
    public fun startLogging(level: LogLevel, callback: (LogRecord) -> Unit = {}) {
        prepared
        immediate { io.quorumlite.ffi.startLogging(level.name.lowercase(), Sink(callback)) }
    }

    /** Checks a data directory that no node has open, and changes nothing. */
    public suspend fun check(dir: String): CheckReport {
        val checked = path(dir, "dir")
        prepared
        return outcome { io.quorumlite.ffi.checkDirectory(checked).toPublic() }
    }

    /**
     * Makes the data directory the start of a new cluster, of which its node is the only member, with all
     * the data that it has. For a cluster that lost its majority for good, and for nothing else: **what
     * only the lost nodes had is lost**. No node may have the directory open; take the copy that knows
     * most (see [CheckReport]), and keep a copy of the directory. Afterwards open the node and let empty
     * directories join it. Members of the old cluster are refused. After a crash in the middle, call this
     * again.
     */
    public suspend fun recoverLostQuorum(dir: String): Recovery {
        val checked = path(dir, "dir")
        prepared
        return outcome { io.quorumlite.ffi.recoverLostQuorum(checked).toPublic() }
    }
}
