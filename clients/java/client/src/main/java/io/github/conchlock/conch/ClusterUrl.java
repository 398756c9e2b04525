package io.github.conchlock.conch;

import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SNIHostName;

/**
 * The URL that conch access prints: {@code conch://[KEY][:TOKEN]@HOST[:PORT][,HOST[:PORT]...][/CELL]}. A part that the URL lacks is
 * empty. No error quotes any part of a URL, because a damaged URL can have its token anywhere.
 */
record ClusterUrl(String key, String token, List<Endpoint> endpoints, String cell) {
  /** A client with a cluster key verifies this name instead of the host, so any address that reaches a node works. */
  static final String SERVER_NAME = "conch.invalid";
  /** The ALPN name that requests the certificate from the cluster secret. */
  static final String KEY_PROTOCOL = "conch-key";
  static final String WRONG_KEY = "the cluster key in CONCH_URL does not match the node's certificate: the URL is for another cluster, "
      + "or the cluster secret was rotated; get a new URL with conch access";

  private static final int DEFAULT_PORT = 7654;
  private static final int MAX_ADDRESSES = 64;
  private static final Pattern FORM = Pattern.compile("(?s)conch://(?:([^:@]*)(?::([^@]*))?@)?([^/]*)(?:/(.*))?");
  /** A label has at most the 63 characters of DNS, so neither a key nor a token passes as a host. */
  private static final Pattern ADDRESS =
      Pattern.compile("(?:\\[([0-9A-Fa-f:.]{2,45})]|([\\w-]{1,63}(?:\\.[\\w-]{1,63})*+\\.?))(?::([1-9][0-9]{0,4}))?");
  /** The prime and the constant b of the curve P-256. */
  private static final BigInteger CURVE_P = new BigInteger("ffffffff00000001000000000000000000000000ffffffffffffffffffffffff", 16);
  private static final BigInteger CURVE_B = new BigInteger("5ac635d8aa3a93e7b3ebbd55769886bc651d06b0cc53b0f63bce3c3e27d2604b", 16);
  /** The DER of a trust anchor. The file internal/clusterurl/key.go explains its fields. */
  private static final String ANCHOR_TEMPLATE = "308201193081ffa003020102020101300a06082a8648ce3d040302"
      + "30193117301506035504030c0e436f6e636820{id}3020170d3030303130313030303030305a180f39393939313233313233353935395a"
      + "30193117301506035504030c0e436f6e636820{id}3059301306072a8648ce3d020106082a8648ce3d03010703420004{key}"
      + "a3363034300f0603551d130101ff040530030101ff300e0603551d0f0101ff04040302010630110603551d0e040a0408{id}"
      + "300a06082a8648ce3d0403020309003006020101020101";

  /** Reports whether a text that was given as endpoints is meant as a URL, and must therefore stay out of messages. */
  static boolean isUrl(String text) {
    return text.toLowerCase(Locale.ROOT).contains("conch:/") || text.contains("@") || text.contains(":conch_");
  }

  /** Parses a URL. errorPrefix says where the text came from. */
  static ClusterUrl parse(String text, String errorPrefix) {
    try {
      return parseTrimmed(text.replaceAll("^[ \t\r\n\"']+|[ \t\r\n\"']+\\z", ""));
    } catch (IllegalArgumentException e) {
      throw ConchException.invalid(
          errorPrefix + "invalid cluster URL: " + e.getMessage() + "; copy the whole URL that conch access prints");
    }
  }

  private static ClusterUrl parseTrimmed(String text) {
    Matcher parts = FORM.matcher(text);
    require(parts.matches(), "it must start with conch://");
    boolean isTruncated = parts.group(3).isEmpty() || text.matches("conch://(?:[\\w-]{64}|[\\w-]*:conch_)[^@]*");
    require(!isTruncated, "it ends before the addresses of the nodes");
    String key = Objects.requireNonNullElse(parts.group(1), "");
    require(key.isEmpty() || isKey(key), "the cluster key is incomplete or mistyped");
    String token = Objects.requireNonNullElse(parts.group(2), "");
    require(token.matches("|conch_[a-z2-7]{16}_[a-z2-7]{52}_[a-z2-7]{7}"), "the access token is incomplete or mistyped");
    List<Endpoint> endpoints = parseAddresses(parts.group(3).split(",", -1));
    String cell = Objects.requireNonNullElse(parts.group(4), "");
    require(cell.matches("|[a-z0-9][a-z0-9-]{0,62}"), "the cell must be 1 to 63 lower-case letters, digits and hyphens");
    return new ClusterUrl(key, token, endpoints, cell);
  }

  private static List<Endpoint> parseAddresses(String[] addresses) {
    require(addresses.length <= MAX_ADDRESSES, "it must have at most " + MAX_ADDRESSES + " addresses");
    List<Endpoint> endpoints = new ArrayList<>();
    for (String address : addresses) {
      String cause = "address " + (endpoints.size() + 1) + " must be HOST or HOST:PORT";
      Matcher parts = ADDRESS.matcher(address);
      require(parts.matches(), cause);
      int port = parts.group(3) == null ? DEFAULT_PORT : Integer.parseInt(parts.group(3));
      require(port <= 65535, cause);
      endpoints.add(new Endpoint(Objects.requireNonNullElse(parts.group(1), parts.group(2)), port));
    }
    return endpoints.stream().distinct().toList();
  }

  /** A mistyped key is almost never a point on the curve, so that test serves as a checksum. */
  private static boolean isKey(String key) {
    if (!key.matches("[\\w-]{85}[AQgw]")) {
      return false;
    }
    byte[] point = Base64.getUrlDecoder().decode(key);
    BigInteger x = new BigInteger(1, point, 0, 32);
    BigInteger y = new BigInteger(1, point, 32, 32);
    BigInteger square = x.pow(3).subtract(x.multiply(BigInteger.valueOf(3))).add(CURVE_B);
    return x.max(y).compareTo(CURVE_P) < 0 && y.pow(2).subtract(square).mod(CURVE_P).signum() == 0;
  }

  private static void require(boolean isValid, String cause) {
    if (!isValid) {
      throw new IllegalArgumentException(cause);
    }
  }

  /** Returns the TLS server name that a client with a cluster key sends: the host, so that a router can select the cluster. */
  static SNIHostName serverName(String host) {
    try {
      return new SNIHostName(host.matches("[0-9.]+") ? SERVER_NAME : host.replaceFirst("\\.$", ""));
    } catch (IllegalArgumentException e) { // Java rejects an IPv6 address, and a name with an underscore.
      return new SNIHostName(SERVER_NAME);
    }
  }

  /** Returns the DER of the CA certificate that carries a cluster key. */
  static byte[] anchor(String key) {
    HexFormat hex = HexFormat.of();
    String id = hex.formatHex(key.substring(0, 8).getBytes(StandardCharsets.US_ASCII));
    return hex.parseHex(ANCHOR_TEMPLATE.replace("{id}", id).replace("{key}", hex.formatHex(Base64.getUrlDecoder().decode(key))));
  }

  /** Throws unless one of the endpoints in CONCH_ENDPOINTS is in this URL. The two variables would probably name two clusters. */
  void checkEndpoints(List<Endpoint> others) {
    if (others.stream().noneMatch(other -> endpoints.stream().anyMatch(own -> own.toString().equalsIgnoreCase(other.toString())))) {
      throw ConchException.invalid("CONCH_URL and CONCH_ENDPOINTS have no address in common: unset one of them");
    }
  }

  /** Omits the token. */
  @Override
  public String toString() {
    return "cluster URL for " + endpoints;
  }
}
