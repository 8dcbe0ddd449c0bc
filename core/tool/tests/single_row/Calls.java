import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.List;

/** Usage: Calls.java SQL. test_single_row.py describes the output. */
class Calls {
    public static void main(String[] arguments) {
        for (String call : List.of("next once", "next until false")) {
            try {
                System.out.println(call + ": " + run(arguments[0], call.endsWith("false")));
            } catch (SQLException error) {
                System.out.println(call + ": " + error.getMessage());
            }
        }
    }

    static int run(String sql, boolean readsAll) throws SQLException {
        try (var db = DriverManager.getConnection("jdbc:sqlite:app.db?foreign_keys=true");
                var statement = db.prepareStatement(sql);
                var rows = statement.executeQuery()) {
            rows.next();
            int value = rows.getInt(1);
            while (readsAll && rows.next()) {}
            return value;
        }
    }
}
