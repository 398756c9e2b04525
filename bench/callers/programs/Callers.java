import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.ConchException;
import io.github.conchlock.conch.Lease;
import io.github.conchlock.conch.LockOptions;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;

/** Runs each call on a thread, which ends when the call is ready. callers.go describes the input and the output. */
final class Callers {
  private static final int CAPACITY = 10;
  private static final int MAX_CONNECT_ATTEMPTS = 5;

  public static void main(String[] arguments) {
    Map<String, Conch> clients = new HashMap<>();
    for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
      String[] words = input.nextLine().split(" ");
      Conch client = clients.computeIfAbsent(words[1], unused -> Conch.fromEnvironment());
      new Thread(() -> call(client, words[0], words[2], words[3])).start();
    }
    System.exit(0);
  }

  /** Repeats a first request, which can time out while a new JVM loads its classes for many clients at once. */
  private static void connect(Conch client) throws InterruptedException {
    for (int attempt = 1; ; attempt++) {
      try {
        client.get("first");
        return;
      } catch (ConchException e) {
        if (attempt == MAX_CONNECT_ATTEMPTS) {
          throw e;
        }
      }
    }
  }

  private static void call(Conch client, String id, String operation, String name) {
    try {
      connect(client);
      if (operation.equals("watch")) {
        client.watch(name, value -> value.ifPresent(unused -> System.out.println(id + " ready")));
        return;
      }
      LockOptions.Builder options = LockOptions.builder();
      Lease lease = client.lock(name, (operation.equals("permit") ? options.permits(1, CAPACITY) : options).build());
      System.out.println(id + " ready");
      // The callback keeps the lease reachable for as long as the client is.
      lease.onLost().thenAccept(loss -> System.out.println(id + " ended " + lease + ": " + loss.getMessage()));
    } catch (ConchException | InterruptedException e) {
      System.out.println(id + " ended " + e.getMessage());
    }
  }
}
