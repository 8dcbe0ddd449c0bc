package io.quorumlite.future

import io.quorumlite.Backups
import io.quorumlite.Config
import io.quorumlite.Consistency
import io.quorumlite.Restore
import io.quorumlite.Role
import java.time.Duration
import kotlin.time.toKotlinDuration

/**
 * Makes a [Config] in Java: `new ConfigBuilder("data/n1").listen("127.0.0.1:7001").build()`. What is not said is as by
 * default.
 *
 * @param dir the data directory, which is created if it does not exist.
 */
public class ConfigBuilder(dir: String) {
    private var config = Config(dir)

    private fun set(changed: Config): ConfigBuilder = apply { config = changed }

    /** The configuration, for [AsyncNode.open]. */
    public fun build(): Config = config

    /** Sets [Config.nodeId]. */
    public fun nodeId(value: String): ConfigBuilder = set(config.copy(nodeId = value))

    /** Sets [Config.listen]. */
    public fun listen(value: String): ConfigBuilder = set(config.copy(listen = value))

    /** Sets [Config.advertise]. */
    public fun advertise(value: String): ConfigBuilder = set(config.copy(advertise = value))

    /** Sets [Config.join]. */
    public fun join(value: List<String>): ConfigBuilder = set(config.copy(join = value.toList()))

    /** Sets [Config.peers]. */
    public fun peers(value: List<String>): ConfigBuilder = set(config.copy(peers = value.toList()))

    /** Sets [Config.secret]. */
    public fun secret(value: String): ConfigBuilder = set(config.copy(secret = value))

    /** Sets [Config.ca]. */
    public fun ca(value: String): ConfigBuilder = set(config.copy(ca = value))

    /** Sets [Config.cert]. */
    public fun cert(value: String): ConfigBuilder = set(config.copy(cert = value))

    /** Sets [Config.key]. */
    public fun key(value: String): ConfigBuilder = set(config.copy(key = value))

    /** Sets [Config.insecure]. */
    public fun insecure(value: Boolean): ConfigBuilder = set(config.copy(insecure = value))

    /** Sets [Config.role]. */
    public fun role(value: Role): ConfigBuilder = set(config.copy(role = value))

    /** Sets [Config.timeout]. */
    public fun timeout(value: Duration): ConfigBuilder = set(config.copy(timeout = value.toKotlinDuration()))

    /** Sets [Config.consistency]. */
    public fun consistency(value: Consistency): ConfigBuilder = set(config.copy(consistency = value))

    /** Sets [Config.maxLogBytes]. */
    public fun maxLogBytes(value: Long): ConfigBuilder = set(config.copy(maxLogBytes = value))

    /** Sets [Config.checkInterval]. */
    public fun checkInterval(value: Duration): ConfigBuilder = set(config.copy(checkInterval = value.toKotlinDuration()))

    /** Sets [Config.failureDomain]. */
    public fun failureDomain(value: String): ConfigBuilder = set(config.copy(failureDomain = value))

    /** Sets [Config.voters]. */
    public fun voters(value: Int): ConfigBuilder = set(config.copy(voters = value))

    /** Sets [Config.announce]. */
    public fun announce(value: Boolean): ConfigBuilder = set(config.copy(announce = value))

    /** Sets [Config.boot]. */
    public fun boot(value: String): ConfigBuilder = set(config.copy(boot = value))

    /** Sets [Config.socket]. */
    public fun socket(value: Boolean): ConfigBuilder = set(config.copy(socket = value))

    /** Sets [Config.restore]. */
    public fun restore(value: Restore): ConfigBuilder = set(config.copy(restore = value))

    /** Sets [Config.backups]: the arguments are those of [Backups], where `null` takes the default. */
    @JvmOverloads
    public fun backups(
        url: String,
        options: Map<String, String> = emptyMap(),
        key: String? = null,
        interval: Duration? = null,
        continuous: Duration? = null,
        keep: Int? = null,
    ): ConfigBuilder {
        val backups = Backups(url, options.toMap(), key, interval?.toKotlinDuration(), continuous?.toKotlinDuration(), keep)
        return set(config.copy(backups = backups))
    }
}
