/** Shows that the JDBC driver registers itself and finds the native library. */
public class Jdbc {
    public static void main(String[] arguments) throws Exception {
        try (var connection = java.sql.DriverManager.getConnection("jdbc:quorumlite:jdbc-data");
                var rows = connection.createStatement().executeQuery("SELECT 6 * 7")) {
            while (rows.next()) System.out.println(rows.getInt(1));
        }
    }
}
