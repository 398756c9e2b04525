package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

/** The clock, with simulated sources. */
class ClockTest {
  private long monotonic = -5_000;
  private long wall = 1_000_000;
  private long uptime = 70_000;

  @Test
  void suspendCountsButSettingTheClockDoesNot() {
    Clock clock = new Clock(() -> monotonic, () -> wall, () -> uptime);
    long start = clock.read();
    wall += 60_000;
    assertEquals(start, clock.read());
    wall += 30_000;
    uptime += 30_000;
    assertEquals(start + 30_000, clock.read());
    wall -= 90_000;
    monotonic += 7;
    assertEquals(start + 30_007, clock.read());
  }

  @Test
  void withoutAnUptimeEveryJumpAheadCounts() {
    Clock clock = new Clock(() -> monotonic, () -> wall, () -> -1);
    long start = clock.read();
    wall += 60_000;
    assertEquals(start + 60_000, clock.read());
  }
}
