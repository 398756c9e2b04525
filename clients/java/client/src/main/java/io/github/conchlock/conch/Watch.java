package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ByteString;
import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.ElectionInfo;
import io.github.conchlock.conch.internal.api.KeyValue;
import io.github.conchlock.conch.internal.api.RangeRequest;
import io.github.conchlock.conch.internal.api.RangeResponse;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import io.github.conchlock.conch.internal.api.Space;
import io.github.conchlock.conch.internal.api.WatchEvent;
import io.github.conchlock.conch.internal.api.WatchRequest;
import io.github.conchlock.conch.internal.api.WatchResponse;
import java.lang.System.Logger.Level;
import java.net.ProtocolException;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Objects;
import java.util.Optional;

/**
 * Follows a key or the leader of an election, across node failures, until it is closed. Values are skipped only if the cluster has
 * compacted them, which logs a warning, or if the listener is more than 1,000 values behind.
 */
public final class Watch implements AutoCloseable {
  private static final int MAX_BACKLOG = 1_000;
  private static final long OUTAGE_MILLIS = 3_000;

  // The lock of the core guards the mutable fields.
  private final Core core;
  private final Space space;
  private final ByteString key;
  private final WatchListener listener;
  private final Deque<Optional<String>> backlog = new ArrayDeque<>();
  private Optional<String> newest; // null before the first value
  private long modRevision; // of the newest record, or 0 if there is none
  private ConchException failure;
  private Call call;
  private boolean connected = true;
  private boolean reportedConnected = true;
  private boolean delivering;
  private boolean closed;

  private Watch(Core core, Space space, String key, WatchListener listener) {
    this.core = core;
    this.space = space;
    this.key = ByteString.copyFromUtf8(key);
    this.listener = Objects.requireNonNull(listener);
  }

  static Watch start(Core core, Space space, String key, WatchListener listener) throws InterruptedException {
    Watch watch = new Watch(core, space, key, listener);
    Response first = core.read(watch.readRequest());
    synchronized (core) {
      core.checkOpen();
      core.watches.add(watch);
      watch.onRead(first);
    }
    return watch;
  }

  /** Ends the watch. A call of the listener that has already begun may still be running. */
  @Override
  public void close() {
    synchronized (core) {
      closed = true;
      stop();
    }
  }

  /** Continues from the present value, because the revision of the watch is no longer valid. */
  void reload() {
    core.transport.cancel(call);
    call = new Call(readRequest(), this::onReload, this::fail);
    core.transport.send(call);
  }

  String name() {
    return key.toStringUtf8();
  }

  void tick(long now) {
    boolean isConnected = core.transport.health.outageMillis(now) < OUTAGE_MILLIS;
    if (connected != isConnected) {
      connected = isConnected;
      deliver();
    }
  }

  private Request.Builder readRequest() {
    return Request.newBuilder().setRange(RangeRequest.newBuilder().setSpace(space).setKey(key));
  }

  private Request.Builder watchRequest(long from) {
    return Request.newBuilder().setWatch(WatchRequest.newBuilder().setSpace(space).setKey(key).setFromRevision(from).setProgress(true));
  }

  private void onReload(Response response) {
    long seen = modRevision;
    onRead(response);
    if (modRevision != seen) {
      core.workers.log(Level.WARNING, "watch \"" + name() + "\": the history is not available; skipping any missed values");
    }
  }

  private void onRead(Response response) {
    RangeResponse range = response.getRange();
    modRevision = range.getKvsCount() == 0 ? 0 : range.getKvs(0).getModRevision();
    add(range.getKvsCount() == 0 ? Optional.empty() : decode(range.getKvs(0)));
    follow(watchRequest(range.getRevision() + 1));
  }

  private void follow(Request.Builder request) {
    call = new Call(request, this::onEvents, error -> {
      if (error.is(Code.LAGGING)) {
        follow(call.request.toBuilder());
      } else if (error.is(Code.COMPACTED, Code.FUTURE_REVISION)) {
        reload();
      } else {
        fail(error);
      }
    });
    call.streaming = true;
    core.transport.send(call);
  }

  private void onEvents(Response response) {
    WatchResponse events = response.getWatch();
    // The revision of the first response may lie ahead of events that are still to come.
    long delivered = events.getStarted() ? 0 : events.getRevision();
    for (WatchEvent event : events.getEventsList()) {
      add(event.getDeleted() ? Optional.empty() : decode(event.getKv()));
      modRevision = event.getDeleted() ? 0 : event.getKv().getModRevision();
      delivered = Math.max(delivered, event.getKv().getModRevision());
    }
    call.request = watchRequest(Math.max(call.request.getWatch().getFromRevision(), delivered + 1)).build();
  }

  private Optional<String> decode(KeyValue record) {
    if (space == Space.KEYS) {
      return Optional.of(record.getValue().toStringUtf8());
    }
    try {
      ElectionInfo election = ElectionInfo.parseFrom(record.getValue().toByteArray());
      return election.hasLeader() ? Optional.of(election.getLeader().getValue().toStringUtf8()) : Optional.empty();
    } catch (ProtocolException e) {
      throw new ConchException(Code.INTERNAL, "the record of the election is invalid: " + e.getMessage());
    }
  }

  private void add(Optional<String> value) {
    if (value.equals(newest)) {
      return;
    }
    newest = value;
    if (backlog.size() == MAX_BACKLOG) {
      backlog.remove();
    }
    backlog.add(value);
    deliver();
  }

  private void fail(ConchException error) {
    failure = error;
    stop();
    deliver();
  }

  private void stop() {
    core.watches.remove(this);
    core.transport.cancel(call);
  }

  private void deliver() {
    if (delivering) {
      return;
    }
    delivering = true;
    core.workers.run(() -> {
      for (Runnable next = takeNotification(); next != null; next = takeNotification()) {
        Workers.runLogged(next);
        Thread.interrupted(); // A flag that the listener has left would fail its next blocking call.
      }
    });
  }

  /** Returns null, and ends the delivery, if there is nothing to report. */
  private Runnable takeNotification() {
    synchronized (core) {
      if (!closed && reportedConnected != connected) {
        boolean state = connected;
        reportedConnected = state;
        return () -> listener.onConnection(state);
      }
      if (!closed && !backlog.isEmpty()) {
        Optional<String> value = backlog.remove();
        return () -> listener.onValue(value);
      }
      if (!closed && failure != null) {
        closed = true;
        return () -> listener.onError(failure);
      }
      delivering = false;
      return null;
    }
  }
}
