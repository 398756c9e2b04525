package io.github.conchlock.conch;

import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The address of a node, before its name is resolved. */
record Endpoint(String host, int port) {
  private static final Pattern FORM = Pattern.compile("(?i)(?:https?://)?(?:\\[([^\\]]+)]|([^:/\\s]+)):(\\d{1,5})/?");

  /** Parses host:port, or the URL of a node. */
  static Endpoint parse(String text) {
    Matcher parts = FORM.matcher(text);
    int port = parts.matches() ? Integer.parseInt(parts.group(3)) : 0;
    if (port < 1 || port > 65535) {
      throw ConchException.invalid("endpoint \"" + text + "\" must be host:port");
    }
    return new Endpoint(parts.group(1) != null ? parts.group(1) : parts.group(2), port);
  }

  /** Parses a list in all forms that the conch command accepts. */
  static List<Endpoint> parseList(String text) {
    List<Endpoint> endpoints = new ArrayList<>();
    for (String part : text.replaceAll("[\"']", "").strip().split("\\s*[,;]\\s*|\\s+")) {
      endpoints.add(parse(part));
    }
    if (endpoints.isEmpty()) {
      throw ConchException.invalid("the list of endpoints is empty: give at least one host:port");
    }
    return List.copyOf(endpoints);
  }

  @Override
  public String toString() {
    return (host.contains(":") ? "[" + host + "]" : host) + ":" + port;
  }
}
