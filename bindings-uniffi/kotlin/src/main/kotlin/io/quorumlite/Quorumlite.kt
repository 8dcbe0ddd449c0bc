package io.quorumlite

/** The entry point: see [open]. */
public object Quorumlite {
    /**
     * Whether a JVM shutdown hook closes open nodes. Hooks run concurrently: if yours or your
     * framework's use a node, set this to `false` before shutdown and close the node after them.
     */
    @JvmStatic @Volatile public var closeAtExit: Boolean = true

    /**
     * Opens a node. Without [Config.listen] it is standalone and uses no network. If any process already has the
     * directory open, this returns another handle on the same node. Cancellation closes the partly opened node.
     * [Config.dir] may also be a `quorumlite:DIR?options` URL.
     *
     * Any SQLite can read the database file, `main.db`, but writes need Quorumlite or one of its drivers. On
     * Android, only one process can have the directory open.
     *
     * ```kotlin
     * val standalone = Quorumlite.open("data/app")
     *
     * // Each member has its own `listen` address, and the same `peers` and `secret`.
     * val peers = listOf("10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001")
     * val secret = System.getenv("DB_SECRET")
     * val member = Quorumlite.open(Config("data/n1", listen = peers[0], peers = peers, secret = secret))
     * ```
     *
     * @throws QuorumliteException.Config if an option is invalid, or the directory cannot be used.
     * @throws QuorumliteException.Unavailable if the cluster cannot be reached in time.
     * @throws QuorumliteException.Forbidden if the cluster rejects this node, for example because of a wrong
     *   secret.
     * @throws QuorumliteException.Corruption if the directory is damaged.
     */
    public suspend fun open(config: Config): Node {
        val checked = config.toNative()
        initialized
        return Node(openHandle { io.quorumlite.ffi.openNode(checked, it) })
    }

    /** Opens a standalone node in a directory, or the node that a `quorumlite:` URL describes. */
    public suspend fun open(dir: String): Node = open(Config(dir))

    /**
     * Sends log records at [level] and above to [callback], on a dedicated thread. A later call
     * replaces both settings. By default, warnings and errors go to the logger `io.quorumlite` of
     * `java.util.logging`, and on Android to Logcat. Nodes
     * never wait for a slow callback: records are dropped, and their count is logged.
     */
    public fun startLogging(level: LogLevel, callback: (LogRecord) -> Unit = ::logToPlatform) {
        initialized
        mapErrors { io.quorumlite.ffi.startLogging(level.name.lowercase(), Sink(callback)) }
        hasOwnSink = true
    }

    /**
     * Checks a data directory that no node has open, and changes nothing.
     *
     * @throws QuorumliteException.Config if the directory is in use (`CONFIG_IN_USE`) or holds no node.
     */
    public suspend fun check(dir: String): CheckReport {
        val checked = path(dir, "dir")
        initialized
        return detachable { io.quorumlite.ffi.checkDirectory(checked).toPublic() }
    }

    /**
     * Turns a closed data directory into a new single-member cluster. Use it only if the majority
     * is permanently lost: **writes that only the lost nodes had are lost**. Choose the most
     * up-to-date directory (see [CheckReport]) and copy it first. Then open the node and join empty
     * directories to it; old members are rejected. After a crash, call this again.
     *
     * @throws QuorumliteException.Config if the directory is in use or holds no member.
     * @throws QuorumliteException.Corruption if the directory is damaged.
     */
    public suspend fun recoverLostQuorum(dir: String): Recovery {
        val checked = path(dir, "dir")
        initialized
        return detachable { io.quorumlite.ffi.recoverLostQuorum(checked).toPublic() }
    }

    /**
     * Removes the databases and the outbox of a dial-out replica that is not open. This is [Node.signOut] without a
     * token. It does nothing if the directory has no node.
     *
     * @throws QuorumliteException.Config if writes are pending and [discardPending] is not set (`CONFIG_PENDING_WRITES`),
     *   if the directory is in use, or if it belongs to another kind of node.
     */
    public suspend fun signOut(dir: String, discardPending: Boolean = false) {
        val checked = path(dir, "dir")
        initialized
        detachable { io.quorumlite.ffi.signOutDirectory(checked, discardPending) }
    }
}
