package bench;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import org.openjdk.jmh.annotations.Benchmark;
import org.openjdk.jmh.annotations.Param;
import org.openjdk.jmh.annotations.Scope;
import org.openjdk.jmh.annotations.Setup;
import org.openjdk.jmh.annotations.State;
import org.openjdk.jmh.annotations.TearDown;
import org.openjdk.jmh.annotations.Threads;

/** The same JDBC calls on both drivers, with a connection for each thread. */
@State(Scope.Thread)
public class Jdbc {
    @State(Scope.Benchmark)
    public static class Database {
        @Param({"sqlite", "quorumlite"})
        public String driver;

        String url;

        @Setup
        public void create() throws Exception {
            url = Data.create(driver);
        }
    }

    private Connection connection;
    private PreparedStatement point, scan, update, clear, insert;
    private long id = Thread.currentThread().getId();

    @Setup
    public void connect(Database database) throws SQLException {
        connection = Data.connect(database.url);
        point = connection.prepareStatement(Data.POINT);
        scan = connection.prepareStatement(Data.SCAN);
        update = connection.prepareStatement(Data.UPDATE);
        clear = connection.prepareStatement(Data.CLEAR);
        insert = connection.prepareStatement(Data.INSERT);
    }

    @TearDown
    public void close() throws SQLException {
        connection.close();
    }

    @Benchmark
    public double pointRead() throws SQLException {
        point.setLong(1, id = Data.nextId(id));
        return read(point, 1);
    }

    @Benchmark
    public double scan() throws SQLException {
        return read(scan, Data.ROWS);
    }

    @Benchmark
    public double readTransaction() throws SQLException {
        connection.setAutoCommit(false);
        double sum = pointRead() + pointRead() + pointRead();
        connection.commit();
        return sum;
    }

    @Benchmark
    public void inserts() throws SQLException {
        connection.setAutoCommit(false);
        clear.executeUpdate();
        id = Data.nextId(id);
        for (int i = 0; i < Data.INSERTS; i++) {
            insert.setLong(1, id + i);
            insert.executeUpdate();
        }
        connection.commit();
    }

    @Benchmark
    public int write() throws SQLException {
        update.setLong(1, id = Data.nextId(id));
        return update.executeUpdate();
    }

    @Benchmark
    @Threads(16)
    public void commit() throws SQLException {
        connection.setAutoCommit(false);
        for (int i = 0; i < 2; i++) {
            update.setLong(1, id = Data.nextId(id));
            update.executeUpdate();
        }
        connection.commit();
    }

    private static double read(PreparedStatement query, int expected) throws SQLException {
        double sum = 0;
        int count = 0;
        try (ResultSet rows = query.executeQuery()) {
            for (; rows.next(); count++) {
                sum += rows.getLong(1) + rows.getString(2).hashCode() + rows.getDouble(3);
            }
        }
        if (count != expected) throw new IllegalStateException(count + " rows instead of " + expected);
        return sum;
    }
}
