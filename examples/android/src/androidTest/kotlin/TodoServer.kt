package io.quorumlite.todo

import io.quorumlite.Config
import io.quorumlite.Quorumlite
import io.quorumlite.Rights
import java.net.ServerSocket
import java.nio.file.Files
import kotlinx.coroutines.runBlocking

/** A one-node cluster in this process, with two users' databases and a device token for one. */
class TodoServer : AutoCloseable {
    private val folder = Files.createTempDirectory("todo").toFile()
    val deviceDirectory = "$folder/device"
    val address = "127.0.0.1:${ServerSocket(0).use { it.localPort }}"
    var node = start()
    val token = runBlocking {
        node.createDatabase("users/bob")
        node.createDatabase("users/ann").execute("CREATE TABLE todo(id TEXT PRIMARY KEY, text TEXT UNIQUE, done INTEGER DEFAULT 0)")
        node.issueToken("ann.phone", Rights.WRITE, databases = listOf("users/ann"))
    }

    fun start() = runBlocking { Quorumlite.open(Config("$folder/server", listen = address, secret = "a secret for tests")) }

    override fun close() {
        node.close()
        folder.deleteRecursively()
    }
}
