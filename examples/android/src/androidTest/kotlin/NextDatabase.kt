package io.quorumlite.todo

import androidx.room3.Dao
import androidx.room3.Database
import androidx.room3.Entity
import androidx.room3.Index
import androidx.room3.Insert
import androidx.room3.PrimaryKey
import androidx.room3.Query
import androidx.room3.RoomDatabase
import androidx.room3.Update

/** [Todo] in a later version of the application, which has one more column. */
@Entity(tableName = "todo", indices = [Index("due")])
data class NextTodo(val text: String, val done: Boolean = false, @PrimaryKey val id: String, val due: String? = null)

@Dao
interface NextDao {
    @Query("SELECT id, text, done, due FROM todo ORDER BY id")
    suspend fun all(): List<NextTodo>

    @Insert suspend fun insert(todo: NextTodo)

    @Update suspend fun update(todo: NextTodo)
}

@Database(entities = [NextTodo::class], version = 2, exportSchema = false)
abstract class NextDatabase : RoomDatabase() {
    abstract fun todos(): NextDao
}
