package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.PlanRunRequest;
import java.time.Duration;
import java.time.LocalTime;
import java.time.ZoneId;
import java.time.ZoneOffset;

/** When the periods of a job begin. The cluster checks and evaluates the schedule, by the rules of {@code conch once}. */
public final class Schedule {
  private static final long HOUR_MILLIS = 3_600_000;

  final PlanRunRequest template;

  private Schedule(PlanRunRequest.Builder request, ZoneId zone) {
    template = request.setTz(nameOf(zone)).build();
  }

  /** The cluster knows only named zones. Those for whole hours have the opposite sign: GMT+08:00 is Etc/GMT-8. */
  private static String nameOf(ZoneId zone) {
    if (!(zone.normalized() instanceof ZoneOffset offset) || offset.getTotalSeconds() % 3600 != 0) {
      return zone.getId();
    }
    int hours = offset.getTotalSeconds() / 3600;
    return hours == 0 ? "UTC" : "Etc/GMT" + (hours > 0 ? "-" : "+") + Math.abs(hours);
  }

  /** Returns the schedule of a cron expression with five fields, such as {@code 30 2 * * *}, in a named time zone. */
  public static Schedule cron(String expression, ZoneId zone) {
    return new Schedule(PlanRunRequest.newBuilder().setCron(expression), zone);
  }

  /** Returns periods of 1 second to 366 days. Periods over an hour are aligned to midnight in the JVM's time zone. */
  public static Schedule every(Duration period) {
    return every(period, LocalTime.MIDNIGHT, ignoresZone(period) ? ZoneOffset.UTC : ZoneId.systemDefault());
  }

  /** Returns periods of one length that are aligned to a time of day in a time zone. */
  public static Schedule every(Duration period, LocalTime at, ZoneId zone) {
    PlanRunRequest.Builder request = PlanRunRequest.newBuilder().setEveryMs(Clock.toMillis("the period", period));
    long atMillis = at.toNanoOfDay() / 1_000_000;
    if (!(zone.normalized() instanceof ZoneOffset offset) || ignoresZone(period)) {
      return new Schedule(request.setAtMs(atMillis), zone.normalized() instanceof ZoneOffset ? ZoneOffset.UTC : zone);
    }
    // The cluster has a zone for each whole hour. The rest of the offset moves the time of day, which yields the same periods.
    long atUtcMillis = atMillis - offset.getTotalSeconds() * 1000L;
    long hours = Math.max(Math.floorDiv(offset.getTotalSeconds(), 3600), -Math.floorDiv(atUtcMillis, HOUR_MILLIS));
    return new Schedule(request.setAtMs(atUtcMillis + hours * HOUR_MILLIS), ZoneOffset.ofHours((int) hours));
  }

  private static boolean ignoresZone(Duration period) {
    return period.compareTo(Duration.ofHours(1)) <= 0;
  }
}
