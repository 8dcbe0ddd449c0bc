//! [`ErrorCode`]: the definition of every error code.
//!
//! `make generate` derives the tables of `docs/reference/errors.md` and the constants of the other
//! languages from this file. The first paragraph of a code's comment says what has happened, and
//! the second says what to do. Names are stored on disk, so a renamed code needs its old name in
//! `wire.rs`.

use std::fmt;

use super::{ErrorKind, sqlite_codes};

/// Defines [`ErrorCode`] from groups of `Variant = "NAME"`, one group for each [`ErrorKind`].
macro_rules! error_codes {
    ($($kind:ident { $($(#[$doc:meta])+ $variant:ident = $name:literal,)+ })+) => {
        /// What has happened in an [`Error`](super::Error). Codes are stable, unlike messages.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ErrorCode {
            /// One of SQLite's extended result codes (<https://www.sqlite.org/rescode.html>).
            Sqlite(i32),
            $($($(#[$doc])+ $variant,)+)+
        }

        impl ErrorCode {
            /// The name in all languages, such as `NO_LEADER` or `SQLITE_FULL`.
            pub fn as_str(self) -> &'static str {
                match self {
                    Self::Sqlite(code) => sqlite_codes::name(code).unwrap_or("SQLITE_UNKNOWN"),
                    $($(Self::$variant => $name,)+)+
                }
            }

            /// The code with this name. One that only another version knows becomes `Internal`.
            pub fn from_name(name: &str) -> Self {
                match name {
                    $($($name => Self::$variant,)+)+
                    _ => sqlite_codes::number(name).map_or(Self::Internal, Self::Sqlite),
                }
            }

            pub(super) fn kind(self) -> ErrorKind {
                match self {
                    Self::Sqlite(_) => ErrorKind::Sql,
                    $($(Self::$variant)|+ => ErrorKind::$kind,)+
                }
            }
        }
    };
}

error_codes! {
    Sql {
        /// The text has several statements or a NUL character, a script misplaces BEGIN or COMMIT,
        /// an associative HTTP result has two columns of one name, or a statement from the network
        /// needs more than 256 MiB.
        ///
        /// Fix the statement or the line that the message names. Send several statements with
        /// `execute_batch` or as a script. See `docs/concepts/transactions.md#scripts`.
        SqlInvalid = "SQL_INVALID",

        /// The text, or every item of the batch, has no statement.
        ///
        /// Send at least one statement.
        SqlEmpty = "SQL_EMPTY",

        /// The number or names of the parameters do not match the statement.
        ///
        /// Pass each parameter exactly once.
        SqlParameters = "SQL_PARAMETERS",

        /// A TEXT value in the result is not UTF-8.
        ///
        /// `CAST(x AS BLOB)` in the query.
        SqlInvalidUtf8 = "SQL_INVALID_UTF8",
    }

    Conflict {
        /// The transaction could not continue or commit, and nothing was applied. A concurrent
        /// write changed a result that it had read; it lost the write lock or its snapshot in a
        /// failover or a repair; it built on a commit that then failed; or the process that owned
        /// the node stopped.
        ///
        /// Run the whole transaction again; `transaction` with a callback (`run_in_transaction` in
        /// Python) does so automatically.
        Conflict = "CONFLICT",

        /// Two data directories with one `node_id` are joining at the same time.
        ///
        /// It is retried automatically; give each node its own `node_id`.
        MemberReplaced = "MEMBER_REPLACED",

        /// A feed consumer is not the active one or was inactive for a while, or a transaction
        /// acknowledged a position twice.
        ///
        /// Roll back, discard the unacknowledged commits, and read the next one. See
        /// `docs/guides/changes.md#standbys-and-takeover`.
        ConflictFeed = "CONFLICT_FEED",

        /// The cluster no longer knows whether it applied this write in the outbox: it was added
        /// under another device's token, or comes from a very old backup.
        ///
        /// Check the data, and add the write again if it is missing. See
        /// `docs/concepts/devices.md#the-outbox`.
        OutboxMaybeApplied = "OUTBOX_MAYBE_APPLIED",

        /// This write in the outbox would not do on the cluster what it did on its device, because
        /// somebody else has changed the rows.
        ///
        /// Show its rows to the user, then call `apply_again` or `dismiss`. See
        /// `docs/concepts/conflicts.md`.
        OutboxConflict = "OUTBOX_CONFLICT",

        /// This write in the outbox depends on an earlier one that is rejected.
        ///
        /// Settle that one first, then call `apply_again` or `dismiss`. See
        /// `docs/concepts/conflicts.md#dependent-writes`.
        OutboxDependency = "OUTBOX_DEPENDENCY",

        /// A write in the outbox reached the log before the previous one had an outcome.
        ///
        /// The outbox retries automatically.
        OutboxOrder = "OUTBOX_ORDER",

        /// The database was deleted, renamed or replaced after this connection had opened it.
        ///
        /// Open a new connection.
        DatabaseReplaced = "DATABASE_REPLACED",

        /// A lock was lost before its release; a write that it guarded was not applied.
        ///
        /// Acquire it again, and check what changed meanwhile. See
        /// `docs/guides/changes.md#losing-a-lock`.
        LockLost = "LOCK_LOST",
    }

    AlreadyCommitted {
        /// A transaction with this idempotency key has already committed, at the log index in the
        /// message. This attempt changed nothing.
        ///
        /// Treat it as done. See `docs/concepts/consistency.md#writing-exactly-once`.
        AlreadyCommitted = "ALREADY_COMMITTED",
    }

    Unavailable {
        /// The cluster has no leader, because a majority of the voters is not running and connected.
        /// The call had no effect. It fails at once if the outage is older than its timeout.
        ///
        /// Retry; reads at `none` and `session`, the queue and the outbox still work.
        NoLeader = "NO_LEADER",

        /// This dial-out replica cannot reach a member. Nothing was sent.
        ///
        /// Retry when `status().connected`; reads at `none` and `session` still work.
        Offline = "OFFLINE",

        /// The leader changed during the call, and the new leader was not reached in time.
        ///
        /// Retry.
        LeaderChanged = "LEADER_CHANGED",

        /// The leader cannot reach a majority of the voters, or `quorumlite health --can-stop`
        /// found that it could not without this node.
        ///
        /// Retry; reads at `none` and `session` still work. If a voter is lost for good, replace
        /// it. See `docs/runbooks/lost-member.md`.
        NoQuorum = "NO_QUORUM",

        /// A node is starting, closing or catching up, or the cluster is in the middle of another
        /// change. Health checks report this too.
        ///
        /// Retry, or use another node.
        NotReady = "NOT_READY",

        /// A file is locked by another program, cannot be opened, or is being copied.
        ///
        /// Follow the message, and retry.
        DatabaseUnavailable = "DATABASE_UNAVAILABLE",

        /// The process that holds the node is gone, or does not accept a connection.
        ///
        /// Start `quorumlite run` again, or resume the process if it is suspended.
        NodeUnreachable = "NODE_UNREACHABLE",

        /// This node stopped after a local error, to protect its data.
        ///
        /// Read the earlier error in the log, and open the directory again.
        NodeStopped = "NODE_STOPPED",

        /// This node's system database is damaged, and the node is quarantined until it has
        /// repaired itself.
        ///
        /// Retry, or use another node. See `docs/runbooks/damaged-replica.md`.
        ReplicaDamaged = "REPLICA_DAMAGED",

        /// This node stopped during the write, which may still be applied; the message says why.
        ///
        /// Check for the write on another node, or after reopening this one.
        StoppedMaybeApplied = "STOPPED_MAYBE_APPLIED",

        /// A disk operation failed, and this node has stopped.
        ///
        /// Fix the disk or free space, then open the directory again.
        StorageFailed = "STORAGE_FAILED",

        /// The system database, the outbox or a script cannot be read or written.
        ///
        /// Fix the disk, the permissions or the free space, as the message says. See
        /// `docs/concepts/devices.md#the-outbox`.
        DiskError = "DISK_ERROR",

        /// The data directory or one of its files was removed, moved or replaced while the node was
        /// open, or other code closed one of the node's file descriptors; files that still exist
        /// have every acknowledged write.
        ///
        /// Close the node, then open the directory at its old or new location.
        StorageReplaced = "STORAGE_REPLACED",

        /// This node was removed from its cluster, or has not joined it yet; reads at `none` still
        /// work.
        ///
        /// To rejoin with its data, close it and open it with `join`.
        NotAMember = "NOT_A_MEMBER",

        /// The call needs another node, and this node is suspended.
        ///
        /// Call `resume`; local reads work without it.
        Suspended = "SUSPENDED",

        /// No address in `join` reached a member in time, some nodes in `peers` did not connect or
        /// have a different list, or two nodes have the same `node_id`.
        ///
        /// Start the nodes that the message names, with the same `peers`. Open the first node of a
        /// cluster without `join`.
        JoinFailed = "JOIN_FAILED",

        /// This node's data is older than `max_staleness`, because it has not heard from a leader
        /// or has entries left to apply.
        ///
        /// Retry, read on another node, or raise `max_staleness`.
        Stale = "STALE",

        /// The connection to another node cannot be made, has broken, or is overloaded.
        ///
        /// Retry. Check that the node is running, its address, and firewalls.
        PeerUnreachable = "PEER_UNREACHABLE",

        /// The command line tool cannot connect to the node or lost its connection: the process has
        /// ended or is suspended, or cannot create a socket in its directory.
        ///
        /// Check the application and its log; a write in progress may have been applied.
        AttachFailed = "ATTACH_FAILED",

        /// A backup could not be written, because its disk or its store is full, has failed or is
        /// unreachable. Any existing backup is unchanged.
        ///
        /// Free space, or choose another place. Automatic backups are retried. See
        /// `docs/guides/backups.md#when-something-fails`.
        BackupFailed = "BACKUP_FAILED",

        /// A snapshot transfer between nodes was interrupted.
        ///
        /// The nodes retry automatically.
        SnapshotReplaced = "SNAPSHOT_REPLACED",

        /// The process cannot open another file or start another thread. A node whose log was
        /// affected has stopped.
        ///
        /// Raise the limit (`ulimit -n`, `ulimit -u`, or that of the container).
        OutOfResources = "OUT_OF_RESOURCES",

        /// A node failed unexpectedly, or could not start.
        ///
        /// Fix the cause in the message. If there is none, report it with the log.
        Internal = "INTERNAL",

        /// The server has reached a limit (503), or the client has sent too many wrong passwords
        /// (429). The request did not run.
        ///
        /// Retry later.
        HttpOverloaded = "HTTP_OVERLOADED",

        /// The process was forked after `open`.
        ///
        /// Open in the child, or use `multiprocessing` with spawn.
        Forked = "FORKED",

        /// `quorumlite.aio` was called outside asyncio and trio; nothing was done.
        ///
        /// Call it from a coroutine, or use the synchronous API.
        NoEventLoop = "NO_EVENT_LOOP",

        /// A bug in Quorumlite ended the call, or other code in the process closed all file
        /// descriptors. A write may have been applied.
        ///
        /// Report it, with the output on standard error. Close descriptors only before the first
        /// `open`.
        InternalPanic = "INTERNAL_PANIC",
    }

    Timeout {
        /// A read, a lock or `flush` timed out, or a write timed out before it was sent and has no
        /// effect.
        ///
        /// Retry, or raise the timeout. See `docs/guides/changes.md#locks`.
        Timeout = "TIMEOUT",

        /// The caller has cancelled the read, or closed the stream.
        ///
        /// No action is needed.
        Cancelled = "CANCELLED",

        /// A write timed out, or was still queued when the node closed. It may have been applied,
        /// or may be applied later.
        ///
        /// Retry with the same idempotency `key`; without one, check whether the write was applied.
        TimeoutMaybeApplied = "TIMEOUT_MAYBE_APPLIED",

        /// Another node did not answer in time; a write may still be applied.
        ///
        /// Check whether the write was applied.
        PeerTimeout = "PEER_TIMEOUT",

        /// A retried write arrived after its request ID had expired, so the retry was not applied.
        ///
        /// Check whether the first attempt was applied.
        ExpiredIdentity = "EXPIRED_IDENTITY",

        /// The write was applied once, but its returned rows were too large to keep; this affects
        /// retried and queued writes, and many large results at once.
        ///
        /// Query the rows.
        ResultDropped = "RESULT_DROPPED",

        /// The request's body arrived too slowly (408).
        ///
        /// Send it again, without pauses.
        HttpTimeout = "HTTP_TIMEOUT",
    }

    Busy {
        /// A read's result exceeds 64 MiB, or a write's RETURNING rows exceed 16 MiB and nothing
        /// was written.
        ///
        /// Use LIMIT, fewer columns or `query_stream`.
        BusyResultTooLarge = "BUSY_RESULT_TOO_LARGE",

        /// A single write or a device's transaction exceeds 16 MiB or 100,000 statements, or a
        /// message exceeds the maximum size.
        ///
        /// Split it into several, or use a session on a member.
        BusyCommandTooLarge = "BUSY_COMMAND_TOO_LARGE",

        /// The call has met one of the limits on concurrent work. Nothing was applied.
        ///
        /// Retry later, or do less at once. See `docs/reference/limits.md#concurrent-calls`.
        BusyLimit = "BUSY_LIMIT",

        /// The changes of the write do not fit into the feed that the message names. Nothing was
        /// applied.
        ///
        /// Let the feed's consumer catch up, write less at once, or drop the feed. See
        /// `docs/guides/changes.md#the-size-limit`.
        BusyFeedFull = "BUSY_FEED_FULL",

        /// A transaction exceeded its `idle_timeout` (5 s) or `total_timeout` (60 s), or a stream
        /// its `idle_timeout` (5 minutes), and lost its snapshot.
        ///
        /// Run it again without long pauses, or raise the timeout.
        BusyTransactionTime = "BUSY_TRANSACTION_TIME",

        /// A transaction lost the write lock: it exceeded its `total_timeout`, or its
        /// `idle_timeout` while others waited. Nothing was applied.
        ///
        /// Roll it back. Run it again without long pauses, or raise the timeout.
        BusyWriteLockLost = "BUSY_WRITE_LOCK_LOST",
    }

    Config {
        /// An option or an argument is invalid, or cannot be combined with another.
        ///
        /// The message names it, and says what is allowed. See `docs/reference/options.md`.
        ConfigInvalid = "CONFIG_INVALID",

        /// A feed has an invalid name, table, size limit, URL or position, a consumer was opened for
        /// a feed with a webhook, or a write has renamed a table that a feed lists.
        ///
        /// Correct the argument that the message names, or drop the feed. See
        /// `docs/guides/changes.md#change-feeds`.
        ConfigFeed = "CONFIG_FEED",

        /// The database or the backup file already exists, or a feed with this name has other
        /// options.
        ///
        /// Choose another name, use `database(name)`, set `overwrite`, or drop the feed first.
        ConfigExists = "CONFIG_EXISTS",

        /// The feed does not exist, or was dropped while it was open.
        ///
        /// Create it, and open it again.
        ConfigFeedUnknown = "CONFIG_FEED_UNKNOWN",

        /// The feed has discarded its changes: it is `lossy`, and exceeded its size limit or had a
        /// table renamed, or a commit was damaged.
        ///
        /// Drop it and create it with a snapshot. See `docs/guides/changes.md#the-size-limit`.
        ConfigFeedLost = "CONFIG_FEED_LOST",

        /// The migrations are unreadable, have a missing or duplicated version, or differ from
        /// those that were applied.
        ///
        /// Restore the migration that the message names, and put changes into a new one. See
        /// `docs/guides/databases.md#migrations`.
        ConfigMigration = "CONFIG_MIGRATION",

        /// This user may not read and write the data directory, or its file system is read-only.
        ///
        /// Fix its permissions, or run as its owner.
        ConfigPermission = "CONFIG_PERMISSION",

        /// The system or the data directory's file system lacks open file description (OFD) locks.
        ///
        /// Use a local disk, and Linux 3.15 or later.
        ConfigFileLocks = "CONFIG_FILE_LOCKS",

        /// Another SQLite library, in this process or another one, has the system database open.
        ///
        /// Close that connection, then open again.
        ConfigDatabaseInUse = "CONFIG_DATABASE_IN_USE",

        /// The process that owns the node runs a version that does not support this client or this
        /// call.
        ///
        /// Use the same version in all processes, including the command line tool.
        ConfigAttach = "CONFIG_ATTACH",

        /// The command line tool or its shell was used incorrectly, or a variable of `run` is
        /// invalid.
        ///
        /// See `--help`, or `.help` in the shell.
        ConfigCommand = "CONFIG_COMMAND",

        /// The data directory is already open and cannot be shared: the call is `exclusive`, or its
        /// options differ from the owner's. Or this process was forked from the owner, which is
        /// gone.
        ///
        /// Close the other node first, or change the options that the message names. Fork before
        /// anything is opened.
        ConfigInUse = "CONFIG_IN_USE",

        /// Another program listens at this address.
        ///
        /// Choose another port, or stop that program.
        ConfigAddressInUse = "CONFIG_ADDRESS_IN_USE",

        /// The idempotency key belongs to an applied write with different SQL or parameters; this
        /// write was not applied.
        ///
        /// Use a unique key for each write.
        ConfigKeyReused = "CONFIG_KEY_REUSED",

        /// The data directory has the data of a token with another name, who may be another user.
        ///
        /// Call `sign_out` first, or give each user a directory. See
        /// `docs/concepts/devices.md#signing-out`.
        ConfigTokenName = "CONFIG_TOKEN_NAME",

        /// `sign_out` would delete writes that are pending or rejected. Nothing was deleted.
        ///
        /// Flush the outbox and dismiss its rejected writes, or pass `discard_pending`.
        ConfigPendingWrites = "CONFIG_PENDING_WRITES",

        /// A write through the database was called within a transaction that holds its write lock,
        /// so each would have waited for the other. The write was not sent.
        ///
        /// Write through the transaction, or after it has ended.
        ConfigDeadlock = "CONFIG_DEADLOCK",

        /// A transaction or one of its streams was used after the commit or rollback.
        ///
        /// Begin another one.
        ConfigTransactionOver = "CONFIG_TRANSACTION_OVER",

        /// The store has no backup, none for that index or time, or several histories to choose
        /// from; or `restore` is combined with `join` or the learner role.
        ///
        /// See the message; `quorumlite restore URL` lists what is there.
        ConfigRestore = "CONFIG_RESTORE",

        /// The automatic backups cannot be complete: this node's key is not theirs, or the members
        /// do not share the folder in `url`.
        ///
        /// Pass the right key or rotate it, and give all members one store. See
        /// `docs/runbooks/backups.md`.
        ConfigBackups = "CONFIG_BACKUPS",

        /// The SQLite file given to `load` or `import_file` is missing, unreadable or damaged, or
        /// has changed since its import.
        ///
        /// Check the file that the message names. See
        /// `docs/guides/databases.md#starting-from-a-file`.
        ConfigLoad = "CONFIG_LOAD",

        /// A `--database` of `run` is invalid or differs from the running node's, the extension is
        /// missing, the application's SQLite cannot use it or encrypts the file, its user is not
        /// that of `run`, or a file is not replicated until you choose it.
        ///
        /// Follow the message. See `docs/guides/files.md` and
        /// `docs/guides/existing-applications.md`.
        ConfigDatabases = "CONFIG_DATABASES",

        /// A folder of `run --files` has a file that cannot be replicated, so the application does
        /// not start, or its commits and syncs fail.
        ///
        /// Remove the file that the message names, or change the options as it says. See
        /// `docs/guides/folders.md`.
        ConfigFiles = "CONFIG_FILES",

        /// The node has no database of this name, or none was named and it has only others than
        /// `main`.
        ///
        /// Choose one that `databases()` lists, or create it with `create_database`. A device has
        /// only those of its token.
        ConfigDatabaseUnknown = "CONFIG_DATABASE_UNKNOWN",

        /// `recover_lost_quorum` was interrupted in this directory, there is nothing in it to
        /// recover, or a database is ahead of its log.
        ///
        /// Follow the message. See `docs/runbooks/lost-quorum.md`.
        ConfigRecovery = "CONFIG_RECOVERY",

        /// The data directory is a copy of a member's, and no majority has confirmed that it may
        /// take that member's place.
        ///
        /// Start the other members. `quorumlite recover` makes a copy a cluster of its own, and
        /// `quorumlite accept-move` accepts one that was only moved.
        ConfigCopied = "CONFIG_COPIED",

        /// No member has this ID.
        ///
        /// Use an ID that the message lists.
        ConfigMember = "CONFIG_MEMBER",

        /// The change would leave too few reachable voters, or more than the cluster maintains; or
        /// the member cannot become a voter or the leader yet.
        ///
        /// Start or promote the nodes that the message names, remove those that are lost, or set
        /// `force`.
        ConfigQuorum = "CONFIG_QUORUM",

        /// A newer release wrote the database or the log, or the cluster uses a feature version
        /// that this release does not support.
        ///
        /// Upgrade this node. See `docs/runbooks/upgrade.md#members-of-different-versions`.
        FormatTooNew = "FORMAT_TOO_NEW",

        /// The directory or backup is from version 0.2, or uses a feature version that this release
        /// no longer supports.
        ///
        /// Follow the message: write a plain file with the older release, and load it.
        FormatTooOld = "FORMAT_TOO_OLD",

        /// The request is malformed (400).
        ///
        /// Compare the request with `/openapi.json`.
        HttpBadRequest = "HTTP_BAD_REQUEST",

        /// The request's path is unknown, or names something that does not exist (404).
        ///
        /// Compare the path with `/openapi.json`.
        HttpNotFound = "HTTP_NOT_FOUND",

        /// The request's body is too large (413).
        ///
        /// Split it, or send a large file to `/db/load`.
        HttpTooLarge = "HTTP_TOO_LARGE",
    }

    Corruption {
        /// The directory's identity file or a write in its outbox is damaged, or its files were
        /// copied or restored without each other.
        ///
        /// Put back the matching file, or move this node's directory away and join again. Dismiss a
        /// damaged write.
        CorruptionDirectory = "CORRUPTION_DIRECTORY",

        /// The log on disk is damaged before its last synced record, or is missing.
        ///
        /// A member with a damaged log rejoins when it is opened. If the log is missing, remove the
        /// directory and join again. See `docs/runbooks/damaged-files.md`.
        CorruptionLog = "CORRUPTION_LOG",

        /// `check` or `backup` found damaged database pages, or the WAL has lost synced frames.
        ///
        /// Repair or restore the node. See `docs/runbooks/damaged-files.md`.
        CorruptionDatabase = "CORRUPTION_DATABASE",

        /// An object in the backup store was modified, truncated or renamed, or `quorumlite verify`
        /// found that the backups lack some writes.
        ///
        /// Restore to an earlier index, or remove the damaged full backup if an older one exists.
        /// Give every voter the option `backups`.
        CorruptionBackup = "CORRUPTION_BACKUP",

        /// This node has applied writes that its cluster lacks, usually because members were
        /// restored from older copies.
        ///
        /// Decide which data to keep. See `docs/runbooks/lost-member.md`.
        CorruptionHistory = "CORRUPTION_HISTORY",

        /// A file is damaged, missing, or was changed by another program. The other databases
        /// continue.
        ///
        /// A member fetches it from another node. Otherwise follow the message.
        CorruptionPages = "CORRUPTION_PAGES",

        /// A stored record, a snapshot or another node's message cannot be decoded.
        ///
        /// Check the disks, and that all nodes run compatible versions.
        MalformedMessage = "MALFORMED_MESSAGE",
    }

    Forbidden {
        /// A statement that writes was passed to `query` or `watch`.
        ///
        /// Use `execute`.
        ForbiddenWriteInQuery = "FORBIDDEN_WRITE_IN_QUERY",

        /// The PRAGMA would change a shared connection, or is not allowed from the network.
        ///
        /// Run it in a session of the application.
        ForbiddenPragma = "FORBIDDEN_PRAGMA",

        /// The statement is not allowed in this call. BEGIN, ATTACH and temporary tables need a
        /// session, `load_extension()` needs a driver, and SQL from the network may not use them,
        /// VACUUM INTO, or a function or virtual table that is not on its allow-list. Or it
        /// rebuilds a table at the cost of child rows.
        ///
        /// Use `transaction()`, `migrate()`, a session or a driver, as the message says. See
        /// `docs/concepts/transactions.md#sessions`.
        ForbiddenStatement = "FORBIDDEN_STATEMENT",

        /// The program at a member's address belongs to another cluster, or does not support this
        /// node's protocol or request.
        ///
        /// Check the address, and upgrade the older node. If the member has lost its directory,
        /// open it with `join`.
        ForbiddenPeer = "FORBIDDEN_PEER",

        /// The device's token was revoked or replaced, has expired, or does not trust the contacted
        /// cluster. Local reads still work.
        ///
        /// Check `join`, or pass a new token to `set_token` or `open`.
        ForbiddenToken = "FORBIDDEN_TOKEN",

        /// The device's token does not allow this call or statement.
        ///
        /// Use a member of the cluster. To change rows, the token needs `write` for that database.
        ForbiddenRights = "FORBIDDEN_RIGHTS",

        /// The device's token does not name this database, or the database was dropped.
        ///
        /// Add it with `update_token`. An earlier attempt of a write from the outbox may have been
        /// applied.
        ForbiddenDatabase = "FORBIDDEN_DATABASE",

        /// A device's offline write lets SQLite choose an INTEGER PRIMARY KEY, or names a hidden
        /// rowid. On the cluster, that number may belong to somebody else's row. Nothing was stored.
        ///
        /// Use keys from `uuid7()`, or declare the table append-only. See
        /// `docs/concepts/devices.md`.
        ForbiddenOfflineKey = "FORBIDDEN_OFFLINE_KEY",

        /// A device's offline write could change a row of an append-only table, or reads its key.
        /// Nothing was stored.
        ///
        /// Do that on a server, or give the table keys from `uuid7()`. See
        /// `docs/concepts/devices.md`.
        ForbiddenAppendOnly = "FORBIDDEN_APPEND_ONLY",

        /// Another node has a different secret or certificate authority, only one side uses TLS,
        /// nodes without a secret have different users, or the backup store rejected the
        /// credentials.
        ///
        /// Use the same secret or `ca` on every node. Give the store's user list, read, write and
        /// delete access under the prefix.
        ForbiddenCredentials = "FORBIDDEN_CREDENTIALS",

        /// The peer belongs to another cluster, or this node bootstrapped a new cluster in an empty
        /// directory while its old cluster still expects it.
        ///
        /// Check the address. If the node lost its data, delete its directory and open it with
        /// `join`. A device accepts no more writes, and must sign out.
        ForbiddenCluster = "FORBIDDEN_CLUSTER",

        /// This process belongs to an instance of the application that is no longer the active one.
        /// Nothing was applied.
        ///
        /// Send the request to the active instance. `quorumlite run` ends this one. See
        /// `docs/guides/existing-applications.md#one-active-instance`.
        InstanceReplaced = "INSTANCE_REPLACED",

        /// The node was removed from the cluster while it was joining.
        ///
        /// Open it with `join` again.
        ForbiddenRemoved = "FORBIDDEN_REMOVED",

        /// A node does not support the cluster's feature version, so it does not replicate; reads
        /// at `none` and `session` still work.
        ///
        /// Upgrade the node that the message names. See `docs/runbooks/upgrade.md`.
        ForbiddenVersion = "FORBIDDEN_VERSION",

        /// The credentials are missing or wrong, or the user lacks a permission (401).
        ///
        /// Check the credentials and the users file.
        HttpUnauthorized = "HTTP_UNAUTHORIZED",

        /// The request's origin or host name is not allowed, or a server without users was called
        /// by another operating system user (403).
        ///
        /// Check `http_origins`, `http_hosts` and `http_users`.
        HttpForbidden = "HTTP_FORBIDDEN",
    }

    Closed {
        /// The node was closed.
        ///
        /// Open the directory again.
        Closed = "CLOSED",
    }
}

impl ErrorCode {
    /// SQLite's generic error, as for a syntax error or a missing table.
    pub const SQLITE_ERROR: ErrorCode = ErrorCode::Sqlite(1);
    /// "database is locked": the write lock did not become free in time, and nothing was applied.
    /// `status().write_lock_holder` names the node that holds it.
    ///
    /// End transactions sooner, or raise `PRAGMA busy_timeout` or the timeout.
    pub const SQLITE_BUSY: ErrorCode = ErrorCode::Sqlite(5);
    /// The connection may not write.
    pub const SQLITE_READONLY: ErrorCode = ErrorCode::Sqlite(8);
    /// The database is damaged.
    pub const SQLITE_CORRUPT: ErrorCode = ErrorCode::Sqlite(11);
    /// The write was not applied: the disks are full, `max_database_bytes` is reached, or a table
    /// has no AUTOINCREMENT rowids left. The kind is `Unavailable` if this node lacks space to open
    /// or for a temporary file, or the leader is waiting for space.
    ///
    /// Delete data or add space. See `docs/runbooks/full-disk.md`.
    pub const SQLITE_FULL: ErrorCode = ErrorCode::Sqlite(13);
    /// A file cannot be opened.
    pub const SQLITE_CANTOPEN: ErrorCode = ErrorCode::Sqlite(14);
    /// A value has the wrong type.
    pub const SQLITE_MISMATCH: ErrorCode = ErrorCode::Sqlite(20);
    /// The file is not a database.
    pub const SQLITE_NOTADB: ErrorCode = ErrorCode::Sqlite(26);
    /// A file cannot be written.
    pub const SQLITE_IOERR_WRITE: ErrorCode = ErrorCode::Sqlite(778);
    /// A page does not match its checksum.
    pub const SQLITE_IOERR_DATA: ErrorCode = ErrorCode::Sqlite(8202);

    /// The code for one of SQLite's extended result codes, or for its primary code if this version
    /// does not know the extended one.
    pub fn sqlite(code: i32) -> ErrorCode {
        let extended = ErrorCode::Sqlite(code);
        if sqlite_codes::name(code).is_some() { extended } else { extended.primary() }
    }

    /// SQLite's primary code for one of its extended codes, such as `SQLITE_CORRUPT` for
    /// `SQLITE_CORRUPT_INDEX`. Other codes stay the same.
    pub fn primary(self) -> ErrorCode {
        match self {
            ErrorCode::Sqlite(code) => ErrorCode::Sqlite(code & 0xff),
            other => other,
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_are_those_of_sqlite() {
        for (code, name) in
            [(5, "SQLITE_BUSY"), (2067, "SQLITE_CONSTRAINT_UNIQUE"), (8202, "SQLITE_IOERR_DATA")]
        {
            assert_eq!(ErrorCode::sqlite(code).as_str(), name);
            assert_eq!(ErrorCode::from_name(name), ErrorCode::Sqlite(code));
        }
        assert_eq!(ErrorCode::sqlite(19 | 200 << 8).as_str(), "SQLITE_CONSTRAINT");
        assert_eq!(ErrorCode::from_name("OF_A_NEWER_VERSION"), ErrorCode::Internal);
    }
}
