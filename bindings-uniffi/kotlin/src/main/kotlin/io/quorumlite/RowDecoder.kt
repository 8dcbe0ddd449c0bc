// Converts rows to `@Serializable` classes. Only this file needs kotlinx-serialization-core, which is optional.

@file:OptIn(ExperimentalSerializationApi::class)

package io.quorumlite

import kotlinx.serialization.DeserializationStrategy
import kotlinx.serialization.ExperimentalSerializationApi
import kotlinx.serialization.builtins.ByteArraySerializer
import kotlinx.serialization.builtins.FloatArraySerializer
import kotlinx.serialization.descriptors.SerialDescriptor
import kotlinx.serialization.descriptors.StructureKind
import kotlinx.serialization.descriptors.capturedKClass
import kotlinx.serialization.encoding.AbstractDecoder
import kotlinx.serialization.encoding.CompositeDecoder
import kotlinx.serialization.modules.EmptySerializersModule
import kotlinx.serialization.modules.SerializersModule
import kotlinx.serialization.serializer

/**
 * Converts each row to a `@Serializable` class. The application needs kotlinx.serialization and its compiler plugin.
 *
 * ```
 * @Serializable data class Person(val id: Long, val name: String?, @Contextual val joined: Instant)
 *
 * val people = node.query("SELECT * FROM person").decode<Person>()
 * ```
 *
 * Each property takes the column with its name, or with its `@SerialName`. Other columns are ignored, and a property
 * with a default needs no column. A property may have one of the types of [Row.value], or be an enum or a value class.
 * Mark those of `java.time` and `UUID` with `@Contextual`.
 *
 * @throws QuorumliteException.Sql if a column is missing, or its value does not fit (`SQLITE_MISMATCH`). The message
 *   names it.
 */
public inline fun <reified T : Any> Rows.decode(): List<T> = decode(serializer<T>())

/** Converts each row with [deserializer], which must be that of a class. */
public fun <T> Rows.decode(deserializer: DeserializationStrategy<T>): List<T> {
    val positions = positions(deserializer.descriptor, columns)
    return map { row -> deserializer.deserialize(RowDecoder(row, positions)) }
}

/** Converts the row to a `@Serializable` class, as [Rows.decode] does. */
public inline fun <reified T : Any> Row.decode(): T = decode(serializer<T>())

/** Converts the row with [deserializer], which must be that of a class. */
public fun <T> Row.decode(deserializer: DeserializationStrategy<T>): T =
    deserializer.deserialize(RowDecoder(this, positions(deserializer.descriptor, columns)))

/** The column of each property, or -1 if it has none and takes its default. */
private fun positions(type: SerialDescriptor, columns: List<String>): IntArray {
    require(type.kind == StructureKind.CLASS && !type.isInline) {
        "decode needs a class with a property for each column, not ${type.serialName}; for one column, use Row.value"
    }
    return IntArray(type.elementsCount) { property ->
        val name = type.getElementName(property)
        val position = findColumn(columns, name)
        if (position < 0 && !type.isElementOptional(property)) {
            throw mismatch(name, "${type.serialName} needs it, but the columns are ${columns.joinToString()}")
        }
        position
    }
}

private class RowDecoder(private val row: Row, private val positions: IntArray) : AbstractDecoder() {
    override val serializersModule: SerializersModule = EmptySerializersModule()

    /** The property that is being read, or -1 before the first. */
    private var property = -1
    private val position: Int get() = positions[property]
    private val column: String get() = row.columns[position]

    override fun beginStructure(descriptor: SerialDescriptor): CompositeDecoder {
        if (property >= 0) throw mismatch(column, "one column cannot hold a ${descriptor.serialName}")
        return this
    }

    override fun decodeElementIndex(descriptor: SerialDescriptor): Int {
        while (++property < positions.size) {
            if (position >= 0) return property
        }
        return CompositeDecoder.DECODE_DONE
    }

    override fun decodeNotNullMark(): Boolean = row[position] != null

    override fun decodeBoolean(): Boolean = row.value<Boolean>(position)

    override fun decodeByte(): Byte = row.value<Byte>(position)

    override fun decodeShort(): Short = row.value<Short>(position)

    override fun decodeInt(): Int = row.value<Int>(position)

    override fun decodeLong(): Long = row.value<Long>(position)

    override fun decodeFloat(): Float = row.value<Float>(position)

    override fun decodeDouble(): Double = row.value<Double>(position)

    override fun decodeString(): String = row.value<String>(position)

    override fun decodeChar(): Char = decodeString().singleOrNull() ?: throw mismatch(column, "it is not one character")

    override fun decodeEnum(enumDescriptor: SerialDescriptor): Int {
        val name = decodeString()
        val index = enumDescriptor.getElementIndex(name)
        if (index == CompositeDecoder.UNKNOWN_NAME) throw mismatch(column, "${enumDescriptor.serialName} has no '$name'")
        return index
    }

    @Suppress("UNCHECKED_CAST")
    override fun <T> decodeSerializableValue(deserializer: DeserializationStrategy<T>): T {
        val type = convertedType(deserializer.descriptor)
        if (type != null) return row.read(position, type, deserializer.descriptor.isNullable) as T
        try {
            return deserializer.deserialize(this)
        } catch (e: IllegalArgumentException) {
            // The application's own serializer does not know the column.
            throw unreadable(column, e)
        }
    }

    /** The class of a BLOB or a `@Contextual` property, for which [Row] has the conversion. */
    private fun convertedType(descriptor: SerialDescriptor): Class<*>? =
        when (descriptor) {
            ByteArraySerializer().descriptor -> ByteArray::class.java
            FloatArraySerializer().descriptor -> FloatArray::class.java
            else -> descriptor.capturedKClass?.java
        }
}
