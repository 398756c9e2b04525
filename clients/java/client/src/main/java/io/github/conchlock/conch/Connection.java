package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ClientFrames;
import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.Hello;
import io.github.conchlock.conch.internal.api.HelloResponse;
import io.github.conchlock.conch.internal.api.LeaderHint;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import io.github.conchlock.conch.internal.api.ServerFrames;
import io.github.conchlock.conch.internal.api.WhoAmIRequest;
import java.io.EOFException;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.Socket;
import java.net.SocketException;
import java.security.cert.CertificateException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;

/** A stream to one node. After the handshake, one thread reads and one thread writes. */
final class Connection {
  /** Leaves room in a message for the envelope of a request. */
  static final int MAX_REQUEST_BYTES = Drpc.MAX_MESSAGE_BYTES - 64;
  /** Limits each step of a handshake, and the check of a standby. */
  static final int TIMEOUT_MILLIS = 5_000;
  private static final int MAX_BATCH = 1024;
  /** What the worst supported link achieves in a bad case. */
  private static final int SLOW_LINK_BYTES_PER_SECOND = 400 << 10;
  private static final long PROBE_PAUSE_MILLIS = 250;
  private static final long MAX_RETRY_AFTER_MILLIS = 1_000;
  /** A node serves the handshake of a standby last, and closes a standby first. */
  private static final String STANDBY_PROTOCOL = "conch-standby";
  private static final long HELLO_ID = 1;
  private static final long PROBE_ID = 2;
  private static final String CLIENT_NAME =
      "conch-java/" + Objects.requireNonNullElse(Connection.class.getPackage().getImplementationVersion(), "dev");
  /** A node closes the connection in the same way in both cases. */
  private static final String PLAIN_CLIENT_HINT = "the node closed the connection without a response: it requires TLS, which this client "
      + "does not use (set CONCH_CACERT, or call tlsFiles), or it has no free connections";
  private static final String TLS_CLIENT_HINT = "the TLS handshake failed: check that the node has TLS enabled on this port, "
      + "or set CONCH_ENDPOINTS to HOST:PORT, without CONCH_URL or CONCH_CACERT";

  final Endpoint endpoint;
  final Route route;
  /** The node's response to Hello; null before the handshake. */
  HelloResponse hello;
  /** The Raft leader that the node has last named. */
  LeaderHint leader = LeaderHint.getDefaultInstance();
  /** The text of the certificate file that identifies this connection; empty if a token does, or if there is no such file. */
  String certificate = "";

  private final Socket socket;
  /** Holds at most the pending calls, and the keep-alives until the transport gives a silent connection up. */
  private final Deque<Request> outbox = new ArrayDeque<>();
  private Drpc drpc;
  private String credential;
  private long greetedAt;

  /** A failed handshake, whose message names the likely cause and its remedy. */
  static final class HandshakeException extends IOException {
    private static final long serialVersionUID = 1;

    HandshakeException(String message, IOException cause) {
      super(message, cause);
    }
  }

  /** Reports whether a handshake has failed because the certificate is untrusted, or because the other side does not use TLS. */
  static boolean isTlsMismatch(Throwable failure) {
    Throwable cause = failure instanceof HandshakeException ? failure.getCause() : failure;
    boolean isNotTls = cause.getClass() == SSLException.class && cause != failure && cause.getCause() == null;
    return isNotTls || cause.getCause() instanceof CertificateException;
  }

  Connection(Route route, Socket socket) {
    this.route = route;
    this.socket = socket;
    endpoint = route.endpoint();
  }

  /** Returns a linearizable read that needs no permission. Only a node with a quorum responds to it without a retryable error. */
  static Request.Builder probe() {
    return Request.newBuilder().setWhoAmI(WhoAmIRequest.getDefaultInstance());
  }

  /** Returns how long a request may need to reach its node, the leader, and then the other nodes. It is 0 for a small request. */
  static long maxTransferMillis(int bytes) {
    return 3L * bytes / SLOW_LINK_BYTES_PER_SECOND * 1000;
  }

  /** Returns the first message of a stream. */
  private static byte[] greeting(String cell, String credential) {
    Hello.Builder hello = Hello.newBuilder().setCell(cell).setClient(CLIENT_NAME).setCredential(credential);
    return ClientFrames.newBuilder()
        .addRequests(Request.newBuilder().setId(HELLO_ID).setHello(hello))
        .addRequests(probe().setId(PROBE_ID))
        .build().toByteArray();
  }

  /**
   * Connects, and returns once the node has shown that it has a quorum. onProgress gets the response to Hello, and each NO_LEADER after
   * which the handshake goes on.
   */
  void handshake(ClientConfig config, boolean isStandby, Consumer<Response> onProgress) throws IOException, InterruptedException {
    SSLContext tls;
    try {
      credential = config.readCredential();
      certificate = credential.isEmpty() ? config.readCertificate() : "";
      tls = config.readTls();
    } catch (RuntimeException e) { // The files are probably being renewed.
      throw new IOException("the access token or the certificate is unavailable: " + e.getMessage(), e);
    }
    if (!credential.isEmpty() && tls == null && !config.insecure && !route.address().getAddress().isLoopbackAddress()) {
      throw ConchException.invalid("the access token is not sent to " + endpoint + " without TLS: set CONCH_CACERT, or CONCH_INSECURE=1");
    }
    socket.setTcpNoDelay(true);
    socket.setSoTimeout(TIMEOUT_MILLIS);
    socket.connect(route.address(), TIMEOUT_MILLIS);
    Socket stream = tls == null ? socket : secure(tls, config.hasClusterKey, isStandby);
    drpc = new Drpc(stream.getInputStream(), stream.getOutputStream());
    try {
      drpc.invoke("/conch.v1.Conch/Stream");
      drpc.write(Drpc.MESSAGE, greeting(config.cell, credential));
      awaitQuorum(onProgress);
    } catch (EOFException | SocketException e) {
      throw tls == null && hello == null ? new HandshakeException(PLAIN_CLIENT_HINT, e) : e;
    }
    socket.setSoTimeout(0);
  }

  /** Keeps the former leader while an election is in progress. */
  void noteLeader(LeaderHint hint) {
    if (!hint.getEndpoint().isEmpty()) {
      leader = hint;
    }
  }

  /** Returns the remaining lifetime of the credential in Hello, or 0 if it never expires. */
  long credentialExpiresInMillis() {
    long lifetimeMillis = hello.getCredentialExpiresInMs();
    return lifetimeMillis == 0 ? 0 : Math.max(1, lifetimeMillis - (Clock.now() - greetedAt));
  }

  /** Reports whether a new connection would present another access token or certificate. */
  boolean hasOutdatedCredential(ClientConfig config) {
    try {
      return !credential.equals(config.readCredential()) || (credential.isEmpty() && !certificate.equals(config.readCertificate()));
    } catch (RuntimeException e) { // The files are probably being renewed, and a new connection would fail.
      return false;
    }
  }

  /** Starts the two threads. onFailure runs when the connection ends, possibly twice. */
  void start(Consumer<List<Response>> onResponses, Consumer<Throwable> onFailure) {
    Workers.newDaemon("conch-reader", () -> {
      try {
        while (true) {
          onResponses.accept(read());
        }
      } catch (IOException | RuntimeException | Error e) {
        onFailure.accept(e);
      }
    }).start();
    Workers.newDaemon("conch-writer", () -> {
      try {
        while (true) {
          drpc.write(Drpc.MESSAGE, takeBatch().toByteArray());
        }
      } catch (IOException | InterruptedException | Error e) {
        onFailure.accept(e);
      }
    }).start();
  }

  /** Queues a request. It never blocks. */
  synchronized void send(Request request) {
    outbox.add(request);
    notifyAll();
  }

  /** Closes the TCP socket. Closing the TLS socket instead could block behind a stalled write. */
  synchronized void close() {
    try {
      socket.close();
    } catch (IOException e) {
      Core.LOG.log(Level.DEBUG, "closing the connection to " + endpoint, e);
    }
    notifyAll();
  }

  private Socket secure(SSLContext tls, boolean hasClusterKey, boolean isStandby) throws IOException {
    String name = hasClusterKey ? ClusterUrl.SERVER_NAME : endpoint.host();
    SSLSocket secured = (SSLSocket) tls.getSocketFactory().createSocket(socket, name, endpoint.port(), true);
    SSLParameters parameters = secured.getSSLParameters();
    parameters.setEndpointIdentificationAlgorithm("HTTPS");
    List<String> protocols = new ArrayList<>(List.of("http/1.1"));
    if (isStandby) {
      protocols.add(STANDBY_PROTOCOL);
    }
    if (hasClusterKey) {
      protocols.add(ClusterUrl.KEY_PROTOCOL);
      // If the certificate lacks the name that was sent, Java verifies the name of the socket.
      parameters.setServerNames(List.of(ClusterUrl.serverName(endpoint.host())));
    }
    if (isStandby || hasClusterKey) {
      parameters.setApplicationProtocols(protocols.toArray(String[]::new));
    }
    secured.setSSLParameters(parameters);
    try {
      secured.startHandshake();
    } catch (SSLException e) {
      if (hasClusterKey && e.getCause() instanceof CertificateException) {
        throw new HandshakeException(ClusterUrl.WRONG_KEY, e);
      }
      // The subclasses report a TLS peer's failures, such as an untrusted certificate.
      throw e.getClass() == SSLException.class ? new HandshakeException(TLS_CLIENT_HINT + " (" + e.getMessage() + ")", e) : e;
    }
    return secured;
  }

  /** Asks a node without a leader again for a while, which costs the node far less than another handshake. */
  private void awaitQuorum(Consumer<Response> onProgress) throws IOException, InterruptedException {
    Response probed = awaitProbe(onProgress);
    while (isUnanswered(probed) && Clock.now() - greetedAt < TIMEOUT_MILLIS) {
      onProgress.accept(probed);
      Thread.sleep(probePauseMillis(probed));
      drpc.write(Drpc.MESSAGE, ClientFrames.newBuilder().addRequests(probe().setId(PROBE_ID)).build().toByteArray());
      probed = awaitProbe(onProgress);
    }
    if (isUnanswered(probed) || probed.getError().getCode() == Code.CELL_ELSEWHERE) {
      throw ConchException.of(probed.getError());
    }
  }

  private Response awaitProbe(Consumer<Response> onHello) throws IOException {
    Response probed = null;
    while (hello == null || probed == null) {
      for (Response response : read()) {
        if (response.getId() == PROBE_ID) {
          probed = response;
        } else if (response.hasError()) {
          throw ConchException.of(response.getError());
        } else if (response.hasHello()) {
          hello = response.getHello();
          noteLeader(hello.getLeader());
          greetedAt = Clock.now();
          onHello.accept(response);
        } else if (response.hasLeader()) {
          noteLeader(response.getLeader());
        }
      }
    }
    return probed;
  }

  boolean isReceiving(long now) {
    return drpc.isReceiving(now);
  }

  /** Reports whether the response to a probe proves no quorum, so that the probe must be repeated. */
  static boolean isUnanswered(Response probed) {
    Code code = probed.getError().getCode();
    return code == Code.NO_LEADER || code == Code.OVERLOADED || code == Code.UNAVAILABLE || code == Code.UNKNOWN_OUTCOME
        || (code == Code.NOT_ENABLED && probed.getError().getRetryAfterMs() > 0);
  }

  /** Returns the pause before an unanswered probe is repeated. */
  static long probePauseMillis(Response probed) {
    return PROBE_PAUSE_MILLIS + Math.min(probed.getError().getRetryAfterMs(), MAX_RETRY_AFTER_MILLIS);
  }

  private List<Response> read() throws IOException {
    return ServerFrames.parseFrom(drpc.readMessage()).getResponsesList();
  }

  private synchronized ClientFrames takeBatch() throws IOException, InterruptedException {
    while (outbox.isEmpty()) {
      if (socket.isClosed()) {
        throw new EOFException("the connection is closed");
      }
      wait();
    }
    ClientFrames.Builder batch = ClientFrames.newBuilder();
    int bytes = 0;
    for (int count = 0; count < MAX_BATCH && !outbox.isEmpty(); count++) {
      int size = outbox.peek().getSerializedSize();
      bytes += size + 8;
      // A node reads whole messages, so a keep-alive must not share its message with a large request.
      if (bytes > Drpc.MAX_MESSAGE_BYTES || (count > 0 && maxTransferMillis(size) > 0)) {
        break;
      }
      batch.addRequests(outbox.remove());
    }
    return batch.build();
  }
}
