package bench

import io.quorumlite.Node
import io.quorumlite.Quorumlite
import io.quorumlite.Row
import kotlinx.coroutines.runBlocking

fun open(dir: String): Node = runBlocking { Quorumlite.open(dir) }

fun pointReads(node: Node, count: Int): Double = runBlocking {
    var id = 0L
    (1..count).sumOf {
        id = Data.nextId(id)
        read(node.query(Data.POINT, id).single())
    }
}

fun scan(node: Node): Double = runBlocking { node.query(Data.SCAN).sumOf(::read) }

private fun read(row: Row) = row.long(0) + row.string(1).hashCode() + row.double(2)
