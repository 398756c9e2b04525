package io.github.conchlock.conch;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Parses the JSON that the Go tests send: objects, arrays, strings, integers, booleans and null. */
final class Json {
  private static final Pattern TOKEN = Pattern.compile("\"(?:\\\\.|[^\"\\\\])*+\"|[\\w.+-]+|[{}\\[\\]]");
  private static final Pattern ESCAPE = Pattern.compile("\\\\(?:u(\\p{XDigit}{4})|(.))");

  private final Deque<String> tokens;

  private Json(String text) {
    tokens = TOKEN.matcher(text).results().map(token -> token.group()).collect(Collectors.toCollection(ArrayDeque::new));
  }

  static Map<?, ?> parseObject(String text) {
    return (Map<?, ?>) new Json(text).next();
  }

  private Object next() {
    String token = tokens.remove();
    return switch (token.charAt(0)) {
      case '{' -> object();
      case '[' -> array();
      case '"' -> ESCAPE.matcher(token.substring(1, token.length() - 1)).replaceAll(escape -> Matcher.quoteReplacement(
          escape.group(1) != null ? Character.toString(Integer.parseInt(escape.group(1), 16))
              : escape.group(2).equals("/") ? "/" : escape.group().translateEscapes()));
      case 't', 'f' -> Boolean.valueOf(token);
      case 'n' -> null;
      default -> new java.math.BigDecimal(token).longValue();
    };
  }

  private Map<Object, Object> object() {
    Map<Object, Object> fields = new HashMap<>();
    while (!tokens.element().equals("}")) {
      fields.put(next(), next());
    }
    tokens.remove();
    return fields;
  }

  private List<Object> array() {
    List<Object> items = new ArrayList<>();
    while (!tokens.element().equals("]")) {
      items.add(next());
    }
    tokens.remove();
    return items;
  }
}
