package io.github.conchlock.conch;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.LongSupplier;

/** A monotonic clock that keeps running while the machine is suspended, which {@link System#nanoTime} does not on Linux. */
final class Clock {
  /** A time that is never reached, and to which a duration can still be added. */
  static final long NEVER = Long.MAX_VALUE / 4;
  private static final long MIN_JUMP_MILLIS = 50;
  private static final Clock SYSTEM = new Clock(() -> System.nanoTime() / 1_000_000, System::currentTimeMillis, Clock::readUptime);

  private final LongSupplier monotonic;
  private final LongSupplier wall;
  private final LongSupplier uptime;
  private long offset;
  private long lastMonotonic;
  private long lastWall;
  /** The uptime minus this clock; meaningless on a system without an uptime. */
  private final long uptimeLead;

  /** All sources count milliseconds. The uptime includes suspended time, and is negative on a system without one. */
  Clock(LongSupplier monotonic, LongSupplier wall, LongSupplier uptime) {
    this.monotonic = monotonic;
    this.wall = wall;
    this.uptime = uptime;
    long startUptime = uptime.getAsLong();
    lastMonotonic = monotonic.getAsLong();
    lastWall = wall.getAsLong();
    offset = 1 - lastMonotonic;
    uptimeLead = startUptime - 1;
  }

  /** Returns the time in milliseconds, which is always positive. */
  static long now() {
    return SYSTEM.read();
  }

  /** Returns a random time of up to the limit. */
  static long jitter(long limitMillis) {
    return ThreadLocalRandom.current().nextLong(Math.max(0, limitMillis) + 1);
  }

  /** Returns a duration in milliseconds, rounded up, and at most NEVER. */
  static long toMillis(String what, Duration duration) {
    if (duration.isNegative()) {
      throw ConchException.invalid(what + " must not be negative, got " + duration);
    }
    return duration.compareTo(Duration.ofMillis(NEVER)) >= 0 ? NEVER : duration.plusNanos(999_999).toMillis();
  }

  synchronized long read() {
    long before = monotonic.getAsLong();
    long wallNow = wall.getAsLong();
    long after = monotonic.getAsLong();
    long jump = (wallNow - lastWall) - (after - lastMonotonic);
    if (jump >= MIN_JUMP_MILLIS) {
      // Only the uptime tells a suspend from a clock that was set. Without it, a lost lock is the safe assumption.
      long up = uptime.getAsLong();
      offset = up < 0 ? offset + jump : Math.max(offset, up - uptimeLead - after);
    }
    lastMonotonic = before;
    lastWall = wallNow;
    return after + offset;
  }

  private static long readUptime() {
    try {
      return (long) (Double.parseDouble(Files.readString(Path.of("/proc/uptime")).split(" ")[0]) * 1000);
    } catch (IOException | NumberFormatException e) {
      return -1;
    }
  }
}
