import java.sql.*;

// Login logs in to the database at a JDBC URL.
class Login {
    public static void main(String[] args) throws SQLException {
        try (var db = DriverManager.getConnection(args[0])) {
            var row = db.createStatement().executeQuery("SELECT user");
            row.next();
            System.out.println("logged in as " + row.getString(1));
        }
    }
}
