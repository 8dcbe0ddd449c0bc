// Times, IDs and vectors, and rows as the application's classes.

package io.quorumlite

import java.nio.file.Path
import java.time.Instant
import java.time.LocalDate
import java.time.OffsetDateTime
import java.time.ZonedDateTime
import java.util.UUID
import kotlinx.serialization.Contextual
import kotlinx.serialization.SerialName
import kotlinx.serialization.Serializable
import org.junit.jupiter.api.Assertions.assertArrayEquals
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

private val NOON = Instant.parse("2027-01-04T12:30:00Z")
private val ID = UUID.fromString("0190c2a4-7b1e-7c3d-9a5f-1234567890ab")

internal class TypesTest {
    @TempDir lateinit var dir: Path

    enum class Plan { FREE, PAID }

    @Serializable @JvmInline value class Email(val text: String)

    @Serializable
    data class Person(
        val id: Int,
        val email: Email?,
        @SerialName("is_admin") val isAdmin: Boolean,
        val plan: Plan,
        val score: Double,
        @Contextual val joined: Instant,
        @Contextual val token: UUID?,
        val note: String = "none",
    )

    @Serializable class Picture(val bytes: ByteArray, val embedding: FloatArray?)

    @Serializable class Tagged(val tags: List<String>)

    @Test
    fun `a time has one stored form, and is read back`() = test {
        val forms =
            mapOf(
                NOON to "2027-01-04 12:30:00",
                NOON.plusMillis(100) to "2027-01-04 12:30:00.100",
                NOON.plusNanos(1_000) to "2027-01-04 12:30:00.000001",
                NOON.plusNanos(10) to "2027-01-04 12:30:00.000000010",
                Instant.parse("0000-01-01T00:00:00Z") to "0000-01-01 00:00:00",
            )
        standalone(dir) { node ->
            for ((time, text) in forms) {
                assertEquals(text, node.queryValue<String>("SELECT ?", time))
                assertEquals(time, node.queryValue<Instant>("SELECT ?", time))
            }
            val local = OffsetDateTime.parse("2027-01-04T14:30:00+02:00")
            val row = node.query("SELECT ?, ?", local, local.toZonedDateTime())[0]
            assertEquals(List(2) { "2027-01-04 12:30:00" }, row.toList())
            assertEquals(NOON, row.value<ZonedDateTime>(0).toInstant())
            assertEquals(local, node.queryValue<OffsetDateTime>("SELECT '2027-01-04 14:30+02:00'"))
            for (text in listOf("2027-01-04T12:30:00Z", "2027-01-04T12:30", "2027-01-04 11:30:00.0-0100")) {
                assertEquals(NOON, node.queryValue<Instant>("SELECT ?", text), text)
            }
        }
    }

    @Test
    fun `dates, IDs and vectors are read back`() = test {
        standalone(dir) { node ->
            val date = LocalDate.of(2027, 1, 4)
            val vector = floatArrayOf(0.5f, -1f)
            val sql = "SELECT ? AS date, ?2 AS id, unhex(?2, '-') AS packed, ?3 AS vector, NULL AS absent"
            val row = node.query(sql, date, ID, vector)[0]
            assertEquals("2027-01-04", row.string("date"))
            assertEquals(date, row.value<LocalDate>("date"))
            assertEquals(listOf(ID, ID), listOf(row.value<UUID>("id"), row.value<UUID>("packed")))
            assertArrayEquals(vector, row.value<FloatArray>("vector"))
            assertNull(row.value<UUID?>("absent"))
        }
    }

    @Test
    fun `a value that does not fit is an error that names its column`() = test {
        standalone(dir) { node ->
            val misfits =
                listOf<Pair<Any?, (Row) -> Any?>>(
                    null to { it.value<Long>(0) },
                    1.5 to { it.value<Long>(0) },
                    Int.MAX_VALUE + 1L to { it.value<Int>(0) },
                    1_799_065_800 to { it.value<Instant>(0) },
                    "2027-02-30 12:30:00" to { it.value<Instant>(0) },
                    "1-1-1-1-1" to { it.value<UUID>(0) },
                    ByteArray(5) to { it.value<FloatArray>(0) },
                    "text" to { it.value<Regex>(0) },
                )
            for ((stored, read) in misfits) {
                val row = node.query("SELECT ? AS odd", listOf(stored))[0]
                assertMismatch("odd") { val _ = read(row) }
            }
        }
    }

    @Test
    fun `rows become serializable classes`() = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE person(unused, ID, email, is_admin, plan, score, joined, token)")
            val rows = listOf(listOf(1, "a@example.com", true, "PAID", 1.5, NOON, ID), listOf(2, null, false, "FREE", 2, NOON, null))
            node.executeMany("INSERT INTO person VALUES (0, ?, ?, ?, ?, ?, ?, ?)", rows)
            val ann = Person(1, Email("a@example.com"), true, Plan.PAID, 1.5, NOON, ID)
            val bob = Person(2, null, false, Plan.FREE, 2.0, NOON, null)
            assertEquals(listOf(ann, bob), node.query("SELECT * FROM person ORDER BY id").decode<Person>())
            assertEquals(ann.copy(note = "n"), node.queryOne("SELECT *, 'n' AS note FROM person ORDER BY id")?.decode<Person>())

            val pictures = node.query("SELECT x'00ff' AS bytes, ? AS embedding UNION ALL SELECT x'', NULL", floatArrayOf(0.5f))
            val (full, empty) = pictures.decode<Picture>()
            assertArrayEquals(byteArrayOf(0, -1), full.bytes)
            assertArrayEquals(floatArrayOf(0.5f), full.embedding)
            assertNull(empty.embedding)

            // Of two columns with one name, the first is read.
            for ((column, value) in listOf("id" to null, "email" to 1, "plan" to "GOLD", "joined" to null, "token" to "x")) {
                val odd = node.query("SELECT ? AS $column, * FROM person", listOf(value))
                assertMismatch(column) { odd.decode<Person>() }
            }
            assertMismatch("email") { node.query("SELECT id FROM person").decode<Person>() }
            assertMismatch("tags") { node.query("SELECT '[]' AS tags").decode<Tagged>() }
            thrown<IllegalArgumentException> { node.query("SELECT 1").decode<Long>() }
        }
    }

    private suspend fun assertMismatch(column: String, read: suspend () -> Unit) {
        val e = thrown<QuorumliteException.Sql>(read)
        assertEquals("SQLITE_MISMATCH", e.code)
        assertTrue("column '$column'" in e.message.orEmpty(), e.message)
    }
}
