package io.github.conchlock.conch;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;

/** Where a client connects, and how it authenticates. Files are read again for each connection, so they can be renewed. */
public final class ClientConfig {
  /** Matches an access token, a JWT or PEM text, also in base64, which must not appear in errors. */
  private static final Pattern SECRET = Pattern.compile("(?s)^[\\s\"']*(Bearer\\s+)?(conch_|eyJ|LS0tLS1).{50}|-----(BEGIN|END)");

  final List<Endpoint> endpoints;
  final String cell;
  final boolean insecure;
  private final Supplier<String> credential;
  private final Supplier<SSLContext> tls;
  private final Path certificateFile; // null unless the client certificate comes from a file

  private ClientConfig(Builder builder) {
    endpoints = Endpoint.parseList(builder.endpoints);
    cell = builder.cell;
    insecure = builder.insecure;
    credential = builder.credential;
    tls = builder.tls;
    certificateFile = builder.certificateFile;
    readCredential(); // A file that is missing or invalid now is an error of the caller.
    if (readTls() == null && builder.endpoints.toLowerCase(Locale.ROOT).contains("https://")) {
      throw ConchException.invalid("an https:// endpoint requires TLS: name the CA file in CONCH_CACERT");
    }
  }

  /** Returns a builder for 127.0.0.1:7654 without TLS, which ignores the environment. */
  public static Builder builder() {
    return new Builder();
  }

  /**
   * Returns a builder with the settings in CONCH_ENDPOINTS, CONCH_CELL, CONCH_CREDENTIAL_FILE, CONCH_CACERT, CONCH_CERT, CONCH_KEY and
   * CONCH_INSECURE.
   */
  public static Builder fromEnvironment() {
    return fromEnvironment(System.getenv());
  }

  static Builder fromEnvironment(Map<String, String> environment) {
    Function<String, Optional<String>> variable = name -> Optional.ofNullable(environment.get(name)).filter(value -> !value.isBlank());
    Builder builder = new Builder();
    variable.apply("CONCH_ENDPOINTS").ifPresent(builder::endpoints);
    variable.apply("CONCH_CELL").map(String::strip).ifPresent(builder::cell);
    variable.apply("CONCH_CREDENTIAL_FILE").map(ClientConfig::toPath).ifPresent(builder::credentialFile);
    builder.insecure(variable.apply("CONCH_INSECURE").orElse("").strip().matches("(?i)true|t|yes|y|on|1"));
    Path ca = variable.apply("CONCH_CACERT").map(ClientConfig::toPath).orElse(null);
    Path certificate = variable.apply("CONCH_CERT").map(ClientConfig::toPath).orElse(null);
    // conch passes the key to its commands as CONCH_TLS_KEY, because CONCH_KEY may be the key of an event.
    Optional<String> key = variable.apply("CONCH_TLS_KEY").or(() -> variable.apply("CONCH_KEY"));
    if (ca != null || certificate != null) {
      builder.tlsFiles(ca, certificate, certificate == null ? null : key.map(ClientConfig::toPath).orElse(null));
    }
    return builder;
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
    private String endpoints = "127.0.0.1:7654";
    private String cell = "";
    private boolean insecure;
    private Supplier<String> credential = () -> "";
    private Supplier<SSLContext> tls = () -> null;
    private Path certificateFile;

    private Builder() {}

    /** Sets the client addresses of the nodes, as host:port. An argument may also be a comma-separated list. */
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
      return credential(() -> readText(file));
    }

    /** Allows sending the access token without TLS to an address other than loopback. */
    public Builder insecure(boolean allowed) {
      insecure = allowed;
      return this;
    }

    /** Enables TLS with the application's own context. */
    public Builder tls(SSLContext context) {
      Objects.requireNonNull(context);
      tls = () -> context;
      certificateFile = null;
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
      if ((certificate == null) != (key == null)) {
        throw ConchException.invalid("a client certificate and its key must be set together (CONCH_CERT and CONCH_KEY)");
      }
      tls = () -> TlsFiles.load(ca, certificate, key);
      certificateFile = certificate;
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
