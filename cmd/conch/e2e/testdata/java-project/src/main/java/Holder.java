import io.github.conchlock.conch.Conch;

/** Runs its arguments as a command while it holds the lock "outside", and prints the command's exit code. */
public class Holder {
  public static void main(String[] command) throws Exception {
    try (Conch conch = Conch.fromEnvironment()) {
      conch.withLock("outside", lease -> System.out.println(new ProcessBuilder(command).start().waitFor()));
    }
  }
}
