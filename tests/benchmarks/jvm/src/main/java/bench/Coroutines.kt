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

fun readTransactions(node: Node, count: Int): Double = runBlocking {
    var id = 0L
    (1..count).sumOf {
        node.transaction<Double>(readOnly = true) { tx ->
            var sum = 0.0
            for (i in 1..3) {
                id = Data.nextId(id)
                sum += read(tx.query(Data.POINT, id).single())
            }
            sum
        }
    }
}

fun inserts(node: Node, first: Long): Unit = runBlocking {
    node.transaction { tx ->
        tx.execute(Data.CLEAR)
        for (i in 0..<Data.INSERTS) tx.execute(Data.INSERT, first + i)
    }
}

fun writes(node: Node, count: Int): Long = runBlocking {
    (1..count).sumOf { node.execute(Data.UPDATE, Data.nextId(it.toLong())).rowsAffected }
}

private fun read(row: Row) = row.long(0) + row.string(1).hashCode() + row.double(2)
