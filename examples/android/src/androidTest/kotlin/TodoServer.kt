package io.quorumlite.todo

import io.quorumlite.Migration
import io.quorumlite.Rights
import io.quorumlite.testing.TestCluster
import java.nio.file.Files
import kotlinx.coroutines.runBlocking

/** Three nodes in this process, with two users' databases and a device token for one. */
class TodoServer : AutoCloseable {
    private val folder = Files.createTempDirectory("todo").toFile()
    val deviceDirectory = "$folder/device"
    val cluster = runBlocking { TestCluster.start() }
    val node get() = cluster.nodes.first()
    val addresses = runBlocking { cluster.nodes.map { checkNotNull(it.status().address) } }
    val token = runBlocking {
        node.createDatabase("users/bob")
        node.createDatabase("users/ann", listOf(migration(1, "todo")))
        node.issueToken("ann.phone", Rights.WRITE, databases = listOf("users/ann"))
    }

    /** The files of examples/python/todo_migrations are resources of the test. */
    private fun migration(version: Long, name: String) =
        Migration(version, name, checkNotNull(javaClass.getResource("/000${version}_$name.sql")).readText())

    override fun close() {
        cluster.close()
        folder.deleteRecursively()
    }
}
