/** Shows that the JDBC driver registers itself and finds the native library. */
void main() throws Exception {
    try (var connection = java.sql.DriverManager.getConnection("jdbc:quorumlite:jdbc-data");
            var rows = connection.createStatement().executeQuery("SELECT 6 * 7")) {
        while (rows.next()) IO.println(rows.getInt(1));
    }
}
