/** The client of Conch: distributed locks, leader election and periodic jobs. */
module io.github.conchlock.conch {
  requires java.logging; // Without it, System.Logger prints to the standard error stream.

  exports io.github.conchlock.conch;
}
