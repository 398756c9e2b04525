package io.github.conchlock.conch;

import java.io.IOException;
import java.net.InetAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.TreeMap;

/** The labels that tell operators who holds a lock. */
final class Labels {
  /** The labels of this process, which are those of the conch command. */
  static final Map<String, String> PROCESS = readProcessLabels();

  // The cluster's limits for one request.
  private static final int MAX_LABELS = 16;
  private static final int MAX_BYTES = 1024;
  private static final int MAX_VALUE_BYTES = 200;

  private Labels() {}

  /** Adds the labels of the process to the user's labels, as far as the cluster's limits allow. */
  static Map<String, String> withDefaults(Map<String, String> given) {
    Map<String, String> labels = new HashMap<>(given);
    int bytes = given.entrySet().stream().mapToInt(label -> size(label.getKey() + label.getValue())).sum();
    for (Map.Entry<String, String> label : PROCESS.entrySet()) {
      int size = size(label.getKey() + label.getValue());
      if (!labels.containsKey(label.getKey()) && labels.size() < MAX_LABELS && bytes + size <= MAX_BYTES) {
        labels.put(label.getKey(), label.getValue());
        bytes += size;
      }
    }
    return labels;
  }

  static String host() {
    return PROCESS.getOrDefault("host", "");
  }

  static String user() {
    return PROCESS.getOrDefault("user", "");
  }

  private static int size(String text) {
    return text.getBytes(StandardCharsets.UTF_8).length;
  }

  private static Map<String, String> readProcessLabels() {
    Map<String, String> labels = new TreeMap<>();
    labels.put("host", readHostName());
    labels.put("pid", Long.toString(ProcessHandle.current().pid()));
    labels.put("cmd", System.getProperty("sun.java.command", "").split(" ", 2)[0].replaceAll(".*[/\\\\]", ""));
    labels.put("user", System.getProperty("user.name", ""));
    labels.values().removeIf(value -> value.isEmpty() || value.equals("?") || size(value) > MAX_VALUE_BYTES);
    return Collections.unmodifiableMap(labels);
  }

  private static String readHostName() {
    Path kernel = Path.of("/proc/sys/kernel/hostname"); // InetAddress asks DNS, which can take seconds.
    try {
      return Files.isReadable(kernel) ? Files.readAllLines(kernel).get(0) : InetAddress.getLocalHost().getHostName();
    } catch (IOException e) {
      return "";
    }
  }
}
