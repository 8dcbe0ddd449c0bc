// A program that exits in the requested way with a node still open; see ExitTest.

package io.quorumlite

import java.io.File
import kotlin.concurrent.thread
import kotlin.system.exitProcess
import kotlin.time.Duration.Companion.hours
import kotlinx.coroutines.DelicateCoroutinesApi
import kotlinx.coroutines.GlobalScope
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking

internal object Exit {
    @OptIn(DelicateCoroutinesApi::class)
    @JvmStatic
    fun main(args: Array<String>) {
        val (how, dir, listen) = args
        runBlocking {
            val secret = "a secret for tests".takeIf { listen.isNotEmpty() }
            val config = Config(dir, listen = listen.ifEmpty { null }, secret = secret)
            if (how == "opening") {
                // The test expects no output, and the join may warn.
                Quorumlite.startLogging(LogLevel.OFF)
                val joining = config.copy(join = listOf("127.0.0.1:1"), timeout = 1.hours)
                GlobalScope.launch { Quorumlite.open(joining) }
                while (!File(dir, "quorumlite.lock").exists()) delay(5)
                return@runBlocking
            }
            val node = Quorumlite.open(config)
            node.execute("CREATE TABLE IF NOT EXISTS t(a)")
            node.execute("INSERT INTO t VALUES (1)")
            when (how) {
                "exception" -> node.query("SELEKT")
                "busy" -> {
                    repeat(32) { GlobalScope.launch { while (true) node.execute("INSERT INTO t VALUES (2)") } }
                    thread(isDaemon = true) { runBlocking { while (true) node.query("SELECT 1") } }
                    while (node.query("SELECT count(*) FROM t")[0].long(0) < 2L) delay(1)
                    delay(200)
                    exitProcess(7)
                }
                "hook" -> {
                    Quorumlite.closeAtExit = false
                    val last = thread(start = false) {
                        runBlocking {
                            repeat(500) { node.execute("INSERT INTO t VALUES (2)") }
                            node.shutdown()
                        }
                    }
                    Runtime.getRuntime().addShutdownHook(last)
                }
            }
        }
    }
}
