package io.quorumlite.todo

import androidx.room3.Dao
import androidx.room3.Database
import androidx.room3.Delete
import androidx.room3.Entity
import androidx.room3.Insert
import androidx.room3.PrimaryKey
import androidx.room3.Query
import androidx.room3.RoomDatabase
import androidx.room3.Update
import java.util.UUID
import kotlinx.coroutines.flow.Flow

/** The phone chooses the key, so that it is the same on the servers. */
@Entity(tableName = "todo")
data class Todo(val text: String, val done: Boolean = false, @PrimaryKey val id: String = "${UUID.randomUUID()}")

@Dao
interface TodoDao {
    /** The list, now and after each change on any device. */
    @Query("SELECT id, text, done FROM todo ORDER BY rowid")
    fun all(): Flow<List<Todo>>

    @Query("SELECT id, text, done FROM todo WHERE id = :id")
    suspend fun find(id: String): Todo?

    @Insert suspend fun insert(todo: Todo)

    /** Assigns every column, so it conflicts with any other change to the item. */
    @Update suspend fun update(todo: Todo)

    @Delete suspend fun delete(todo: Todo)
}

/** The servers create the schema, from examples/python/todo_migrations. */
@Database(entities = [Todo::class], version = 1, exportSchema = false)
abstract class TodoDatabase : RoomDatabase() {
    abstract fun todos(): TodoDao
}
