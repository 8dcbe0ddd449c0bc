package io.quorumlite

import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Tag
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.condition.EnabledOnOs
import org.junit.jupiter.api.condition.OS

internal class LeakTest {
    @Test
    @EnabledOnOs(OS.LINUX, disabledReason = "reads /proc")
    @Tag("slow")
    fun `memory and file descriptors do not leak`() {
        val opens = System.getProperty("quorumlite.opens")
        val calls = System.getProperty("quorumlite.calls")
        // A fixed heap, so that heap growth is not mistaken for a leak.
        val options = listOf("-Xms128m", "-Xmx128m", "-XX:+AlwaysPreTouch")
        val ended = jvm("io.quorumlite.LeaksKt", opens, calls, options = options).run(minutes = 60)
        println(ended.output)
        assertEquals(0, ended.status, ended.output)
    }
}
