package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Message;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;

/**
 * Decodes messages for TestJavaCodec. An input line has a type, an encoding in hexadecimal, and paths such as getRange.getKvsList.0.getKey,
 * separated by spaces. The output line has the message encoded again, and the value of each path.
 */
final class CodecDriver {
  private CodecDriver() {}

  /** Responds to each line of the standard input. */
  public static void main(String[] arguments) throws Exception {
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      String[] words = line.split(" ", -1);
      Class<?> type = Class.forName(Message.class.getPackageName() + "." + words[0]);
      Message message = (Message) type.getMethod("parseFrom", byte[].class).invoke(null, HexFormat.of().parseHex(words[1]));
      StringJoiner output = new StringJoiner(" ").add(HexFormat.of().formatHex(message.toByteArray()));
      for (int i = 2; i < words.length; i++) {
        output.add(evaluate(message, words[i]));
      }
      System.out.println(output);
    }
  }

  /** Strings and bytes are returned in hexadecimal. */
  private static String evaluate(Message message, String path) throws ReflectiveOperationException {
    Object value = message;
    for (String step : path.split("\\.")) {
      if (value instanceof List<?> list) {
        value = list.get(Integer.parseInt(step));
      } else if (value instanceof Map<?, ?> map) {
        value = map.get(step);
      } else {
        value = value.getClass().getMethod(step).invoke(value);
      }
    }
    return value instanceof String text ? HexFormat.of().formatHex(text.getBytes(StandardCharsets.UTF_8)) : String.valueOf(value);
  }
}
