package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ClientFrames;
import io.github.conchlock.conch.internal.api.LeaderHint;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import io.github.conchlock.conch.internal.api.ServerFrames;
import java.io.FilterOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Predicate;
import java.util.function.UnaryOperator;
import java.util.stream.Collectors;

/** A proxy in front of a node that records a client's requests, and loses or changes chosen messages. */
final class Relay implements AutoCloseable {
  private static final Set<Request.OpCase> BACKGROUND = Set.of(Request.OpCase.HELLO, Request.OpCase.WHO_AM_I, Request.OpCase.KEEP_ALIVE);
  private static final int CHUNK_BYTES = 16 << 10;

  final List<Request> requests = new CopyOnWriteArrayList<>();
  volatile UnaryOperator<Request> rewrite = UnaryOperator.identity();
  /** The responses and events that do not reach the client. */
  volatile Predicate<Response> hidden = response -> false;
  /** New connections are closed at once. */
  volatile boolean refusing;
  /** How many of the next connections get no response. */
  final AtomicInteger silentConnections = new AtomicInteger();
  /** The lifetime of the credential that the response to Hello states; 0 for never. */
  volatile long expiresInMillis;
  /** The node's name in the response to Hello, so that one node can stand for several; null for the real name. */
  volatile String nodeName;
  /** The Raft leader that the response to Hello names; null for the real one. */
  volatile LeaderHint leader;
  /** Replaces responses on their way to the client. */
  volatile UnaryOperator<Response> rewriteResponse = UnaryOperator.identity();
  /** New connections are served only once the future completes, as on a busy node. */
  volatile CompletableFuture<Void> admission = CompletableFuture.completedFuture(null);
  /** The pause after each 16 KiB of a response, as on a slow link. */
  volatile long chunkPauseMillis;
  /** The port of the node that serves new connections. */
  volatile int nodePort;
  final AtomicInteger acceptedConnections = new AtomicInteger();
  final AtomicInteger openConnections = new AtomicInteger();

  private final ServerSocket listener = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
  private final List<Socket> sockets = new CopyOnWriteArrayList<>();
  private final AtomicReference<Fault> fault = new AtomicReference<>();

  private record Fault(Request.OpCase operation, boolean reachesNode, CompletableFuture<Void> happened) {}

  private interface Pump {
    void run() throws IOException;
  }

  Relay(TestNode node) throws IOException {
    nodePort = node.port;
    spawn(listener, () -> {
      while (true) {
        Socket client = listener.accept();
        sockets.add(client);
        openConnections.incrementAndGet();
        acceptedConnections.incrementAndGet();
        spawn(client, () -> {
          try {
            serve(client);
          } finally {
            openConnections.decrementAndGet();
          }
        });
      }
    });
  }

  /** A client learns that its session has closed from the response or from the event, whichever arrives first. */
  static boolean confirmsSessionEnd(Response response) {
    return response.hasCloseSession() || response.hasSessionEnded();
  }

  String endpoint() {
    return "127.0.0.1:" + listener.getLocalPort();
  }

  /** Loses the next request of a kind, or its response. The future completes when that has happened. */
  CompletableFuture<Void> lose(Request.OpCase operation, boolean reachesNode) {
    Fault next = new Fault(operation, reachesNode, new CompletableFuture<>());
    fault.set(next);
    return next.happened();
  }

  /** Returns the kinds of the requests since the last call, without handshakes, probes and keep-alives. */
  String takeOperations() {
    List<Request> taken = List.copyOf(requests);
    taken.forEach(requests::remove);
    return taken.stream().map(Request::getOpCase).filter(kind -> !BACKGROUND.contains(kind)).map(Enum::name)
        .collect(Collectors.joining(" "));
  }

  void cut() throws IOException {
    for (Socket socket : sockets) {
      socket.close();
    }
  }

  @Override
  public void close() throws IOException {
    listener.close();
    cut();
  }

  private void serve(Socket client) throws IOException {
    admission.join();
    if (refusing) {
      return;
    }
    if (silentConnections.getAndUpdate(left -> Math.max(0, left - 1)) > 0) {
      client.getInputStream().readAllBytes();
      return;
    }
    try (Socket node = new Socket(InetAddress.getLoopbackAddress(), nodePort)) {
      client.setTcpNoDelay(true);
      node.setTcpNoDelay(true);
      client.getInputStream().readNBytes(Drpc.HEADER.length);
      Drpc down = new Drpc(client.getInputStream(), throttle(client.getOutputStream()));
      Drpc up = new Drpc(node.getInputStream(), node.getOutputStream());
      up.invoke(new String(down.readPacket().data(), StandardCharsets.US_ASCII));
      Map<Long, Fault> doomed = new ConcurrentHashMap<>();
      spawn(client, () -> forwardResponses(up, down, doomed));
      forwardRequests(down, up, doomed);
    }
  }

  private OutputStream throttle(OutputStream toClient) {
    return new FilterOutputStream(toClient) {
      @Override
      public void write(byte[] data, int offset, int length) throws IOException {
        for (int sent = 0; sent < length; sent += CHUNK_BYTES) {
          if (sent > 0) {
            LockSupport.parkNanos(chunkPauseMillis * 1_000_000);
          }
          out.write(data, offset + sent, Math.min(CHUNK_BYTES, length - sent));
        }
      }
    };
  }

  private void forwardRequests(Drpc down, Drpc up, Map<Long, Fault> doomed) throws IOException {
    while (true) {
      ClientFrames.Builder batch = ClientFrames.newBuilder();
      for (Request request : ClientFrames.parseFrom(down.readMessage()).getRequestsList()) {
        requests.add(request);
        Fault next = fault.get();
        boolean isHit = next != null && next.operation() == request.getOpCase() && fault.compareAndSet(next, null);
        if (isHit && !next.reachesNode()) {
          next.happened().complete(null);
          continue;
        }
        if (isHit) {
          doomed.put(request.getId(), next);
        }
        batch.addRequests(rewrite.apply(request));
      }
      if (batch.build().getRequestsCount() > 0) {
        up.write(Drpc.MESSAGE, batch.build().toByteArray());
      }
    }
  }

  private void forwardResponses(Drpc up, Drpc down, Map<Long, Fault> doomed) throws IOException {
    Drpc.Packet packet = up.readPacket();
    for (; packet.kind() == Drpc.MESSAGE; packet = up.readPacket()) {
      ServerFrames.Builder batch = ServerFrames.newBuilder();
      for (Response response : ServerFrames.parseFrom(packet.data()).getResponsesList()) {
        if (doomed.containsKey(response.getId())) {
          doomed.get(response.getId()).happened().complete(null);
        } else if (response.hasHello()) {
          var hello = response.getHello().toBuilder().setCredentialExpiresInMs(expiresInMillis);
          hello.setLeader(leader == null ? response.getHello().getLeader() : leader);
          batch.addResponses(response.toBuilder().setHello(nodeName == null ? hello : hello.setNode(nodeName)));
        } else if (!hidden.test(response)) {
          batch.addResponses(rewriteResponse.apply(response));
        }
      }
      down.write(Drpc.MESSAGE, batch.build().toByteArray());
    }
    down.write(packet.kind(), packet.data());
  }

  private static void spawn(java.io.Closeable socket, Pump pump) {
    Workers.newDaemon("relay", () -> {
      try (socket) {
        pump.run();
      } catch (IOException e) {
        Core.LOG.log(Level.TRACE, "the relay's connection has ended", e);
      }
    }).start();
  }
}
