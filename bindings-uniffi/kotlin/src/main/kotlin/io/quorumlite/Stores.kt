package io.quorumlite

import java.time.Instant
import kotlin.time.Duration

/**
 * Where and how a cluster backs itself up: see [Config.backups].
 *
 * @property url `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix`, or the path of a folder.
 * @property options of the store, such as `endpoint`, `region`, `access_key_id` and `secret_access_key`. They go
 *   before what the environment says.
 * @property key everything is encrypted with this random text of at least 16 bytes. Without it nothing can be
 *   restored.
 * @property interval from one full backup to the next; an hour by default.
 * @property continuous how often what was written meanwhile is sent after it; a second by default, zero for never.
 * @property keep how many full backups stay, each with the log after it; 24 by default.
 * @property onlyIfChanged whether a full backup is left out where nothing was written since the last.
 * @property timestamped whether each full backup has a name of its own. Otherwise each takes the place of the one
 *   before, and no log is sent.
 * @property compress whether it is compressed (LZ4).
 */
public data class Backups(
    val url: String,
    val options: Map<String, String> = emptyMap(),
    val key: String? = null,
    val interval: Duration? = null,
    val continuous: Duration? = null,
    val keep: Int? = null,
    val onlyIfChanged: Boolean = true,
    val timestamped: Boolean = true,
    val compress: Boolean = true,
) {
    /** Without the key and the credentials, which must never reach a log. */
    override fun toString(): String = "Backups(...)"
}

/**
 * What an empty directory begins with: see [Config.restore].
 *
 * @property url as [Backups.url]; or the path of one full backup out of a store, or of an SQLite file.
 * @property options as [Backups.options].
 * @property key as [Backups.key].
 * @property toIndex the content at this index of the log, in place of the latest.
 * @property toTime the content at this time, in place of the latest.
 * @property cluster the id of the cluster, where several have written there.
 * @property orEmpty whether an empty database is begun where the store answers and has no backup at all, as at the
 *   very first start. Otherwise that is an error.
 */
public data class Restore @JvmOverloads constructor(
    val url: String,
    val options: Map<String, String> = emptyMap(),
    val key: String? = null,
    val toIndex: Long? = null,
    val toTime: Instant? = null,
    val cluster: String? = null,
    val orEmpty: Boolean = false,
) {
    /** Without the key and the credentials, which must never reach a log. */
    override fun toString(): String = "Restore(...)"
}

private fun texts(options: Map<String, String>): Map<String, String> =
    options.entries.associate { (name, value) -> text(name, "each name in options") to text(value, name) }

internal fun backups(b: Backups): io.quorumlite.ffi.Backups =
    io.quorumlite.ffi.Backups(
        url = text(b.url, "url"),
        options = texts(b.options),
        key = b.key?.let { text(it, "key") },
        interval = seconds(b.interval, "interval"),
        continuous = seconds(b.continuous, "continuous"),
        keep = count(b.keep, "keep"),
        onlyIfChanged = b.onlyIfChanged,
        timestamped = b.timestamped,
        compress = b.compress,
    )

internal fun restore(r: Restore): io.quorumlite.ffi.Restore =
    io.quorumlite.ffi.Restore(
        url = text(r.url, "url"),
        options = texts(r.options),
        key = r.key?.let { text(it, "key") },
        toIndex =
            r.toIndex?.let {
                require(it >= 0) { "toIndex must be a log index, not $it" }
                it.toULong()
            },
        toTime = r.toTime?.let { it.epochSecond + it.nano / 1e9 },
        cluster = r.cluster?.let { text(it, "cluster") },
        orEmpty = r.orEmpty,
    )
