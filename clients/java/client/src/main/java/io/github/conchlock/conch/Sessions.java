package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.EndReason;
import io.github.conchlock.conch.internal.api.KeepAlive;
import io.github.conchlock.conch.internal.api.KeepAliveRequest;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import io.github.conchlock.conch.internal.api.SessionEnded;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** The open sessions of a client. It renews them in batches, and routes their events. The lock of the core guards everything. */
final class Sessions {
  private static final int MAX_BATCH = 1024;

  private final Core core;
  private final Map<Long, Session> byId = new HashMap<>();
  /** Until when sessions open without their claims, because a node has rejected the combination. */
  long separateClaimsUntil;

  Sessions(Core core) {
    this.core = core;
  }

  boolean isEmpty() {
    return byId.isEmpty();
  }

  void add(Session session) {
    Session former = byId.put(session.id, session);
    if (former != null) {
      former.end("the cluster was rebuilt, and has reused the session's ID");
    }
  }

  void remove(Session session) {
    byId.remove(session.id, session);
  }

  /** Renews and attaches the sessions on a new connection. The keep-alives go first, because a deadline may be near. */
  void attachAll() {
    send(byId.values().stream().filter(Session::isRenewableBeforeAttach).toList(), Clock.now());
    List.copyOf(byId.values()).forEach(Session::attach);
  }

  void detachAll() {
    byId.values().forEach(Session::detach);
  }

  /** Returns how long the sessions can wait for one node before the client also tries another. */
  long staggerMillis() {
    long shortestTtlMillis = byId.values().stream().mapToLong(session -> session.ttlMillis).min().orElse(Clock.NEVER);
    return Math.max(Dialer.MIN_STAGGER_MILLIS, Math.min(shortestTtlMillis / 10, Dialer.MAX_STAGGER_MILLIS));
  }

  /** Returns the time between two attempts of a search, which is shortest within three such steps of a deadline. */
  long searchStepMillis(long now) {
    long stepMillis = staggerMillis();
    boolean isUrgent = isEmpty() || byId.values().stream().anyMatch(each -> each.renewing && each.deadline - now < 3 * stepMillis);
    return isUrgent ? Dialer.MIN_STAGGER_MILLIS : stepMillis;
  }

  /** Reports whether a new connection would attach all sessions, at 1 ms each, long before a deadline. */
  boolean canAttachInTime() {
    return byId.values().stream().allMatch(session -> byId.size() < session.ttlMillis / 3);
  }

  boolean isAnyNearDeadline(long now) {
    return byId.values().stream().anyMatch(session -> session.isRenewable() && session.deadline - now < session.ttlMillis / 4);
  }

  /** Renews the sessions ahead of a large request, which delays all later keep-alives. It skips those that were renewed just now. */
  void renewEarly(long now) {
    send(byId.values().stream().filter(each -> each.isRenewable() && each.deadline - now < each.ttlMillis * 17 / 20).toList(), now);
  }

  /** Sends the keep-alives that are due, and returns when the next one is. */
  long renew(long now) {
    List<Session> renewable = byId.values().stream().filter(Session::isRenewable).toList();
    if (renewable.stream().anyMatch(session -> now >= session.renewAt)) {
      // Sessions that are due soon join in, so that all sessions come to share one request.
      send(renewable.stream().filter(session -> now >= session.renewAt - session.ttlMillis / 6).toList(), now);
    }
    return renewable.stream().mapToLong(session -> session.renewAt).min().orElse(Clock.NEVER);
  }

  /** Sends keep-alives. Their number is the time of sending, so an acknowledgement yields the deadline without any bookkeeping. */
  private void send(List<Session> due, long now) {
    for (int first = 0; first < due.size(); first += MAX_BATCH) {
      KeepAliveRequest.Builder batch = KeepAliveRequest.newBuilder();
      for (Session session : due.subList(first, Math.min(due.size(), first + MAX_BATCH))) {
        batch.addSessions(KeepAlive.newBuilder().setSession(session.id).setNumber(now));
        session.onKeepAliveSent(now);
      }
      core.transport.post(Request.newBuilder().setKeepAlive(batch));
      core.transport.health.probe(now);
    }
  }

  void onEvent(Response event) {
    for (KeepAlive alive : event.getAlive().getSessionsList()) {
      find(alive.getSession()).ifPresent(session -> session.onAlive(alive.getNumber()));
      core.transport.standby.onSessionRenewed();
    }
    if (event.hasClaim()) {
      find(event.getClaim().getSession()).ifPresent(session -> session.claim.onEvent(event.getClaim()));
    }
    if (event.hasSessionEnded()) {
      SessionEnded ended = event.getSessionEnded();
      String why = ("its session has ended: " + Predecessor.nameOf(ended.getReason()) + " " + ended.getMessage()).strip();
      // Without a reason, the event answers a keep-alive. A pending attach gets the same answer, and also confirms the holder's stop.
      find(ended.getSession()).filter(session -> session.isAttached() || ended.getReason() != EndReason.END_NONE)
          .ifPresent(session -> {
            session.wasEndedByOperator = ended.getReason() == EndReason.END_ENDED;
            session.end(why);
          });
    }
  }

  private Optional<Session> find(long id) {
    return Optional.ofNullable(byId.get(id));
  }
}
