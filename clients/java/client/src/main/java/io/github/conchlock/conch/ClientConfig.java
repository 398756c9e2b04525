package io.github.conchlock.conch;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;

/** Where a client connects, and how it authenticates. Files are read again for each connection, so they can be renewed. */
public final class ClientConfig {
  /** Matches an access token, also in a URL, a JWT or PEM text, also in base64, which must not appear in errors. */
  private static final Pattern SECRET =
      Pattern.compile("(?s)^[\\s\"']*(Bearer\\s+)?(conch_|eyJ|LS0tLS1).{50}|:conch_.{50}|-----(BEGIN|END)");
  private static final List<Endpoint> DEFAULT_ENDPOINTS = List.of(new Endpoint("127.0.0.1", 7654));

  final List<Endpoint> endpoints;
  final String cell;
  final boolean insecure;
  /** The key of a cluster URL verifies the nodes. */
  final boolean hasClusterKey;
  private final Supplier<String> credential;
  private final Supplier<SSLContext> tls;
  private final Path certificateFile; // null unless the client certificate comes from a file

  /** Takes each setting from the builder, or else from the URL, or else from its own variable. */
  private ClientConfig(Builder builder) {
    Optional<ClusterUrl> url = builder.findUrl();
    Optional<String> plainEndpoints = Optional.ofNullable(builder.endpoints)
        .or(() -> url.isPresent() ? Optional.empty() : builder.variable("CONCH_ENDPOINTS")).filter(text -> !ClusterUrl.isUrl(text));
    endpoints = plainEndpoints.map(Endpoint::parseList).or(() -> url.map(ClusterUrl::endpoints)).orElse(DEFAULT_ENDPOINTS);
    cell = Optional.ofNullable(builder.cell).or(() -> url.map(ClusterUrl::cell).filter(name -> !name.isEmpty()))
        .or(() -> builder.variable("CONCH_CELL").map(String::strip)).orElse("");
    insecure = builder.insecure;
    credential = builder.findCredential(url.map(ClusterUrl::token).orElse(""));
    TlsSource source = builder.tls != null ? builder.tls : builder.findTls(url);
    tls = source.context();
    certificateFile = source.certificateFile();
    hasClusterKey = source.hasClusterKey();
    readCredential(); // A file that is missing or invalid now is an error of the caller.
    if (readTls() == null && plainEndpoints.orElse("").toLowerCase(Locale.ROOT).contains("https://")) {
      throw ConchException.invalid("an https:// endpoint requires TLS: name the CA file in CONCH_CACERT");
    }
  }

  /** Where the TLS settings come from. The context is null for plain TCP. */
  private record TlsSource(Supplier<SSLContext> context, Path certificateFile, boolean hasClusterKey) {
    static TlsSource ofFiles(String clusterKey, Path ca, Path certificate, Path key) {
      if ((certificate == null) != (key == null)) {
        throw ConchException.invalid("a client certificate and its key must be set together (CONCH_CERT and CONCH_KEY)");
      }
      return new TlsSource(() -> TlsFiles.load(clusterKey, ca, certificate, key), certificate, !clusterKey.isEmpty());
    }
  }

  /** Returns a builder for 127.0.0.1:7654 without TLS, which ignores the environment. */
  public static Builder builder() {
    return new Builder();
  }

  /**
   * Returns a builder with the settings in CONCH_URL. What the URL lacks comes from CONCH_ENDPOINTS, CONCH_CELL, CONCH_CREDENTIAL_FILE,
   * CONCH_CACERT, CONCH_CERT, CONCH_KEY and CONCH_INSECURE.
   */
  public static Builder fromEnvironment() {
    return fromEnvironment(System.getenv());
  }

  static Builder fromEnvironment(Map<String, String> environment) {
    Builder builder = new Builder();
    builder.environment = new HashMap<>(environment);
    return builder.insecure(builder.variable("CONCH_INSECURE").orElse("").strip().matches("(?i)true|t|yes|y|on|1"));
  }

  /** Only an access token or a JWT is sent, because a path below /proc can come to name an unrelated file. */
  private static String readCredentialFile(Path file) {
    String text = readText(file);
    if (!text.matches("conch_\\w+|e[\\w-]+\\.[\\w-]+\\.[\\w-]*")) {
      throw ConchException.invalid(file + " contains neither an access token nor a JWT");
    }
    return text;
  }

  /** Returns the current access token, or the empty string. */
  String readCredential() {
    String token = credential.get();
    if (!token.matches("[!-~]*")) {
      throw ConchException.invalid("the access token has invalid characters: its file must be one line of UTF-8");
    }
    return token;
  }

  /** Returns the current text of the client certificate's file, or "" if there is no such file. */
  String readCertificate() {
    return certificateFile == null ? "" : readText(certificateFile);
  }

  /** Returns the current TLS settings, or null for plain TCP. */
  SSLContext readTls() {
    return tls.get();
  }

  static String readText(Path file) {
    String text;
    try {
      text = new String(Files.readAllBytes(file), StandardCharsets.UTF_8).replace("\uFEFF", "").strip();
    } catch (IOException e) {
      throw unreadable(file.toString(), e);
    }
    if (text.isEmpty()) { // An empty token would make the client anonymous, which costs it its locks.
      throw ConchException.invalid(file + " is empty");
    }
    if (text.contains("\0")) {
      throw ConchException.invalid(file + " is binary or UTF-16: save it as UTF-8 text");
    }
    return text;
  }

  /** On Windows, the line breaks of a key make an invalid path. */
  private static Path toPath(String name) {
    try {
      return Path.of(name);
    } catch (InvalidPathException e) {
      throw unreadable(name, e);
    }
  }

  private static ConchException unreadable(String name, Exception error) {
    return ConchException.invalid(SECRET.matcher(name).find()
        ? "expected a file name, but got the token, key or certificate itself: write it to a file that only you can read"
        : "cannot read " + name + ": " + error);
  }

  /** Builds a {@link ClientConfig}. */
  public static final class Builder {
    private Map<String, String> environment = Map.of();
    private boolean insecure;
    // These fields are null unless the application sets them.
    private String endpoints;
    private String cell;
    private Supplier<String> credential;
    private TlsSource tls;

    private Builder() {}

    private Optional<String> variable(String name) {
      return Optional.ofNullable(environment.get(name)).filter(value -> !value.isBlank());
    }

    /** Returns the URL in the endpoints, or else in CONCH_URL, or else in CONCH_ENDPOINTS. */
    private Optional<ClusterUrl> findUrl() {
      if (endpoints != null && ClusterUrl.isUrl(endpoints)) {
        return Optional.of(ClusterUrl.parse(endpoints, ""));
      }
      Optional<ClusterUrl> url = variable("CONCH_URL").map(text -> ClusterUrl.parse(text, "CONCH_URL: "));
      Optional<String> listed = variable("CONCH_ENDPOINTS");
      Optional<ClusterUrl> listedUrl = listed.filter(ClusterUrl::isUrl).map(text -> ClusterUrl.parse(text, "CONCH_ENDPOINTS: "));
      if (endpoints == null && url.isPresent() && listed.isPresent()) {
        url.get().checkEndpoints(listedUrl.map(ClusterUrl::endpoints).orElseGet(() -> Endpoint.parseList(listed.get())));
      }
      return url.or(() -> listedUrl);
    }

    private Supplier<String> findCredential(String urlToken) {
      if (credential != null) {
        return credential;
      }
      Optional<Path> file = variable("CONCH_CREDENTIAL_FILE").filter(name -> urlToken.isEmpty()).map(ClientConfig::toPath);
      return () -> file.map(ClientConfig::readCredentialFile).orElse(urlToken);
    }

    private TlsSource findTls(Optional<ClusterUrl> url) {
      String clusterKey = url.map(ClusterUrl::key).orElse("");
      Path ca = variable("CONCH_CACERT").filter(name -> clusterKey.isEmpty()).map(ClientConfig::toPath).orElse(null);
      Path certificate = variable("CONCH_CERT").map(ClientConfig::toPath).orElse(null);
      if (url.isEmpty() && ca == null && certificate == null) {
        return new TlsSource(() -> null, null, false);
      }
      // conch passes the key to its commands as CONCH_TLS_KEY, because CONCH_KEY may be the key of an event.
      Optional<String> key = variable("CONCH_TLS_KEY").or(() -> variable("CONCH_KEY"));
      return TlsSource.ofFiles(clusterKey, ca, certificate, certificate == null ? null : key.map(ClientConfig::toPath).orElse(null));
    }

    /**
     * Sets the client addresses of the nodes, as host:port. An argument may also be a comma-separated list, or the URL that
     * {@code conch access} prints. A URL enables TLS, and supplies the settings that the other methods do not set.
     */
    public Builder endpoints(String... addresses) {
      endpoints = String.join(",", addresses);
      return this;
    }

    /** Selects a cell other than {@code default}. */
    public Builder cell(String name) {
      cell = Objects.requireNonNull(name);
      return this;
    }

    /** Sets a source of access tokens or JWTs. The client calls it for each connection, and before a token expires. */
    public Builder credential(Supplier<String> source) {
      credential = Objects.requireNonNull(source);
      return this;
    }

    /** Reads the access token or JWT from a file. */
    public Builder credentialFile(Path file) {
      Objects.requireNonNull(file);
      return credential(() -> readCredentialFile(file));
    }

    /** Allows sending the access token without TLS to an address other than loopback. */
    public Builder insecure(boolean allowed) {
      insecure = allowed;
      return this;
    }

    /** Enables TLS with the application's own context. */
    public Builder tls(SSLContext context) {
      Objects.requireNonNull(context);
      tls = new TlsSource(() -> context, null, false);
      return this;
    }

    /**
     * Enables TLS with PEM files, such as those of {@code conch certs}.
     *
     * @param ca the CAs of the nodes, or null for the JVM's trust store
     * @param certificate the client's certificate chain, or null without mTLS
     * @param key the unencrypted private key of the certificate, or null without mTLS
     */
    public Builder tlsFiles(Path ca, Path certificate, Path key) {
      tls = TlsSource.ofFiles("", ca, certificate, key);
      return this;
    }

    /**
     * Returns the configuration.
     *
     * @throws ConchException with the code INVALID_ARGUMENT if an endpoint or a file is invalid
     */
    public ClientConfig build() {
      return new ClientConfig(this);
    }
  }
}
