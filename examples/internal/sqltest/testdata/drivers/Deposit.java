import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.Statement;

/** Usage: Deposit URL AMOUNT. Reads the balance, waits for a line of input, and writes the sum. */
public final class Deposit {
  public static void main(String[] args) throws Exception {
    // JDBC takes the user as a property, and not in the URL's authority.
    String url = "jdbc:" + args[0].replace("app@", "");
    try (Connection db = DriverManager.getConnection(url, "app", ""); Statement statement = db.createStatement()) {
      ResultSet row = statement.executeQuery("SELECT balance FROM account");
      row.next();
      int balance = row.getInt(1);
      System.out.println("read " + balance);
      System.in.read();
      statement.executeUpdate("UPDATE account SET balance = " + (balance + Integer.parseInt(args[1])));
    }
  }
}
