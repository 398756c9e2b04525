import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * Generates the classes of the messages that the client uses. Maven runs it from its source, which must therefore be one file:
 *
 * <pre>java Generator.java conch.proto operations.txt DIRECTORY</pre>
 *
 * <p>It knows only the part of proto3 that these messages need, and fails at anything else. The accessors are named as by protoc.
 */
final class Generator {
  private static final String PACKAGE = "io.github.conchlock.conch.internal.api";
  private static final List<String> ROOTS = List.of("ClientFrames", "ServerFrames");
  private static final Map<String, String> SCALARS = Map.of("bool", "boolean", "int32", "int", "uint32", "int", "sint32", "int",
      "int64", "long", "uint64", "long", "string", "String", "bytes", "ByteString");

  private final Parser protocol;
  private final StringBuilder out = new StringBuilder();

  private enum Shape { SINGLE, ONEOF, REPEATED, MAP }

  /** The type of a map is that of its values. */
  private record Field(String name, int number, String type, Shape shape) {}

  private record EnumType(String name, Map<String, Integer> values) {}

  /** oneof is the name of the message's oneof, or null. */
  private record MessageType(String name, List<Field> fields, Map<String, EnumType> enums, String oneof) {}

  /** Reads the declarations of a proto file. */
  private static final class Parser {
    private static final Pattern TOKEN = Pattern.compile("//.*|/\\*(?s:.*?)\\*/|\"[^\"]*\"|[\\w.-]+|\\S");

    final Map<String, MessageType> messages = new LinkedHashMap<>();
    final Map<String, EnumType> enums = new LinkedHashMap<>();
    private final Deque<String> tokens;

    Parser(String text) {
      tokens = TOKEN.matcher(text).results().map(MatchResult::group).filter(token -> !token.startsWith("/"))
          .collect(Collectors.toCollection(ArrayDeque::new));
      while (!tokens.isEmpty()) {
        if (accept("message")) {
          parseMessage();
        } else if (accept("enum")) {
          parseEnum(enums);
        } else {
          skipPast(accept("service") ? "}" : ";");
        }
      }
    }

    private void parseMessage() {
      String name = tokens.remove();
      List<Field> fields = new ArrayList<>();
      Map<String, EnumType> nested = new LinkedHashMap<>();
      String oneof = null;
      expect("{");
      while (!accept("}")) {
        if (accept("enum")) {
          parseEnum(nested);
        } else if (accept("reserved")) {
          skipPast(";");
        } else if (oneof == null && accept("oneof")) {
          oneof = tokens.remove();
          expect("{");
          while (!accept("}")) {
            fields.add(parseField(tokens.remove(), Shape.ONEOF));
          }
        } else if (accept("map")) {
          List.of("<", "string", ",", "string", ">").forEach(this::expect);
          fields.add(parseField("string", Shape.MAP));
        } else {
          Shape shape = accept("repeated") ? Shape.REPEATED : Shape.SINGLE;
          fields.add(parseField(tokens.remove(), shape));
        }
      }
      fields.sort(Comparator.comparingInt(Field::number));
      messages.put(name, new MessageType(name, fields, nested, oneof));
    }

    private Field parseField(String type, Shape shape) {
      return new Field(tokens.remove(), parseNumber(), type, shape);
    }

    private void parseEnum(Map<String, EnumType> scope) {
      EnumType type = new EnumType(tokens.remove(), new LinkedHashMap<>());
      expect("{");
      while (!accept("}")) {
        if (accept("reserved")) {
          skipPast(";");
        } else {
          type.values().put(tokens.remove(), parseNumber());
        }
      }
      scope.put(type.name(), type);
    }

    /** Reads the end of a declaration, from its equals sign on. */
    private int parseNumber() {
      expect("=");
      int number = Integer.parseInt(tokens.remove());
      expect(";");
      return number;
    }

    private boolean accept(String token) {
      return token.equals(tokens.peek()) && tokens.remove() != null;
    }

    private void expect(String token) {
      if (!accept(token)) {
        throw unsupported("the syntax at \"" + tokens.stream().limit(8).collect(Collectors.joining(" ")) + "\"");
      }
    }

    private void skipPast(String token) {
      while (!accept(token)) {
        tokens.remove();
      }
    }
  }

  private Generator(Parser protocol) {
    this.protocol = protocol;
  }

  /** The arguments are the proto file, the list of operations, and the root of the generated sources. */
  public static void main(String[] arguments) throws IOException {
    Generator generator = new Generator(new Parser(Files.readString(Path.of(arguments[0]))));
    generator.keepOperations(Files.readAllLines(Path.of(arguments[1])));
    Path directory = Files.createDirectories(Path.of(arguments[2], PACKAGE.split("\\.")));
    Set<String> types = new TreeSet<>();
    ROOTS.forEach(root -> generator.collectTypes(root, types));
    try (var earlier = Files.list(directory)) {
      for (Path file : earlier.filter(path -> !types.contains(path.getFileName().toString().replace(".java", ""))).toList()) {
        Files.delete(file);
      }
    }
    for (String type : types) {
      Path file = directory.resolve(type + ".java");
      String source = generator.generateFile(type);
      if (!Files.exists(file) || !Files.readString(file).equals(source)) { // An unchanged file causes no compilation.
        Files.writeString(file, source);
      }
    }
  }

  private static IllegalArgumentException unsupported(String what) {
    return new IllegalArgumentException("the generator does not support " + what + ": extend src/generator/Generator.java");
  }

  private static String toCamelCase(String name) {
    return Arrays.stream(name.split("_")).map(word -> Character.toUpperCase(word.charAt(0)) + word.substring(1))
        .collect(Collectors.joining());
  }

  /** Removes the members of the oneofs of Request and Response that the lines do not name. */
  private void keepOperations(List<String> lines) {
    Set<String> wanted = lines.stream().filter(line -> !line.isBlank() && !line.startsWith("#"))
        .collect(Collectors.toCollection(TreeSet::new));
    for (String name : List.of("Request", "Response")) {
      protocol.messages.get(name).fields().removeIf(field -> field.shape() == Shape.ONEOF && !wanted.remove(name + "." + field.name()));
    }
    if (!wanted.isEmpty()) {
      throw new IllegalArgumentException("the protocol lacks the operations " + wanted + ": correct operations.txt");
    }
  }

  /** Adds a top-level type, and the top-level types of its fields. */
  private void collectTypes(String type, Set<String> types) {
    MessageType message = protocol.messages.get(type);
    if ((message != null || protocol.enums.containsKey(type)) && types.add(type) && message != null) {
      message.fields().forEach(field -> collectTypes(field.type(), types));
    }
  }

  private String generateFile(String type) {
    out.setLength(0);
    emit("// Code generated by src/generator/Generator.java from conch.proto. DO NOT EDIT.");
    emit("package %s;\n", PACKAGE);
    if (protocol.enums.containsKey(type)) {
      emitEnum("", protocol.enums.get(type));
    } else {
      emitMessage(protocol.messages.get(type));
    }
    return out.toString();
  }

  private void emitEnum(String indent, EnumType type) {
    emit("%spublic enum %s {", indent, type.name());
    type.values().forEach((name, number) -> emit("%s  %s(%d),", indent, name, number));
    out.append("""
          /** A value of a later version of the protocol. */
          UNRECOGNIZED(-1);

          private static final %1$s[] ALL = values();
          final int number;

          %1$s(int number) {
            this.number = number;
          }

          public static %1$s forNumber(long number) {
            for (%1$s value : ALL) {
              if (value.number == number) {
                return value;
              }
            }
            return UNRECOGNIZED;
          }
        }
        """.formatted(type.name()).indent(indent.length()));
  }

  private void emitMessage(MessageType message) {
    List<Field> fields = message.fields();
    emit("public final class %s extends Message {", message.name());
    emit("  private static final Field[] FIELDS = {");
    for (Field field : fields) {
      emit("    new Field(%d, Field.Type.%s, Field.Shape.%s),", field.number(), codecTypeOf(message, field), field.shape());
    }
    emit("  };");
    emit("  private static final %1$s EMPTY = new %1$s(new Object[FIELDS.length]);\n", message.name());
    message.enums().values().forEach(type -> emitEnum("  ", type));
    out.append("""
        private %1$s(Object[] values) { super(FIELDS, values); }
        public static %1$s getDefaultInstance() { return EMPTY; }
        public static %1$s parseFrom(byte[] input) throws java.net.ProtocolException { return Decoder.decode(EMPTY, input); }
        public static Builder newBuilder() { return new Builder(EMPTY); }
        public Builder toBuilder() { return new Builder(this); }
        @Override Message withValues(Object[] newValues) { return new %1$s(newValues); }
        """.formatted(message.name()).indent(2));
    emitEmptyValues(fields);
    if (message.oneof() != null) {
      emitOneofCase(message);
    }
    for (int i = 0; i < fields.size(); i++) {
      emitGetters(message, fields.get(i), i);
    }
    emit("\n  public static final class Builder extends MessageBuilder<%s> {", message.name());
    emit("    private Builder(%s origin) { super(origin); }", message.name());
    for (int i = 0; i < fields.size(); i++) {
      emitSetters(message, fields.get(i), i);
    }
    emit("  }\n}");
  }

  /** The classes of nested messages are loaded only when they are needed, so messages may refer to each other. */
  private void emitEmptyValues(List<Field> fields) {
    if (fields.stream().noneMatch(this::isMessage)) {
      return;
    }
    emit("  @Override Message emptyValueOf(int index) {\n    return switch (index) {");
    for (int i = 0; i < fields.size(); i++) {
      if (isMessage(fields.get(i))) {
        emit("      case %d -> %s.getDefaultInstance();", i, fields.get(i).type());
      }
    }
    emit("      default -> super.emptyValueOf(index);\n    };\n  }");
  }

  private void emitOneofCase(MessageType message) {
    String type = toCamelCase(message.oneof()) + "Case";
    List<Field> members = message.fields().stream().filter(field -> field.shape() == Shape.ONEOF).toList();
    emit("  public enum %s { %s, NOT_SET }", type,
        members.stream().map(field -> field.name().toUpperCase(Locale.ROOT)).collect(Collectors.joining(", ")));
    emit("  public %1$s get%1$s() {", type);
    for (Field field : members) {
      emit("    if (has%s()) { return %s.%s; }", toCamelCase(field.name()), type, field.name().toUpperCase(Locale.ROOT));
    }
    emit("    return %s.NOT_SET;\n  }", type);
  }

  private void emitGetters(MessageType message, Field field, int index) {
    String name = toCamelCase(field.name());
    String type = javaTypeOf(field);
    if (field.shape() == Shape.MAP) {
      emit("  public java.util.Map<String, String> get%sMap() { return map(%d); }", name, index);
      emit("  public int get%sCount() { return map(%d).size(); }", name, index);
    } else if (field.shape() == Shape.REPEATED) {
      emit("  public java.util.List<%s> get%sList() { return list(%d); }", type, name, index);
      emit("  public int get%sCount() { return list(%d).size(); }", name, index);
      emit("  public %1$s get%2$s(int index) { return get%2$sList().get(index); }", type, name);
    } else if (isMessage(field)) {
      emit("  public boolean has%s() { return values[%d] != null; }", name, index);
      emit("  public %1$s get%2$s() { return (%1$s) message(%3$d); }", type, name, index);
    } else if (isEnum(message, field)) {
      emit("  public %1$s get%2$s() { return %1$s.forNumber(number(%3$d)); }", type, name, index);
      emit("  public int get%sValue() { return (int) number(%d); }", name, index);
    } else {
      String read = switch (type) {
        case "boolean" -> "number(%d) != 0";
        case "int" -> "(int) number(%d)";
        case "long" -> "number(%d)";
        default -> field.type() + "(%d)";
      };
      emit("  public %s get%s() { return %s; }", type, name, String.format(Locale.ROOT, read, index));
    }
  }

  private void emitSetters(MessageType message, Field field, int index) {
    String name = toCamelCase(field.name());
    String type = javaTypeOf(field);
    String verb = field.shape() == Shape.REPEATED ? "add" : "set";
    emit("    public Builder clear%s() { clear(%d); return this; }", name, index);
    if (field.shape() == Shape.MAP) {
      emit("    public Builder putAll%s(java.util.Map<String, String> map) { map.forEach((key, value) -> put(%d, key, value)); "
          + "return this; }", name, index);
      return;
    }
    String stored = switch (type) {
      case "boolean" -> "value ? 1L : 0L";
      case "int" -> "(long) value";
      default -> isEnum(message, field) ? "(long) value.number" : "value";
    };
    emit("    public Builder %1$s%2$s(%3$s value) { %1$s(%4$d, %5$s); return this; }", verb, name, type, index, stored);
    if (isMessage(field)) {
      emit("    public Builder %1$s%2$s(%3$s.Builder value) { return %1$s%2$s(value.build()); }", verb, name, type);
    }
    if (field.shape() == Shape.REPEATED) {
      emit("    public Builder addAll%1$s(Iterable<%2$s> list) { for (%2$s value : list) { add%1$s(value); } return this; }", name, type);
    }
  }

  /** Returns the type of a field's value, or of one element. */
  private String javaTypeOf(Field field) {
    String type = SCALARS.getOrDefault(field.type(), field.type());
    return field.shape() == Shape.REPEATED && type.equals("long") ? "Long" : type;
  }

  /** Returns the name of the field's type in the codec, and fails if the codec cannot handle the field. */
  private String codecTypeOf(MessageType message, Field field) {
    if (isMessage(field)) {
      return "MESSAGE";
    }
    if (isEnum(message, field) && field.shape() == Shape.SINGLE) {
      return "INT32";
    }
    boolean isSupported = switch (field.shape()) {
      case ONEOF -> false;
      case REPEATED -> Set.of("Long", "String", "ByteString").contains(javaTypeOf(field));
      default -> SCALARS.containsKey(field.type());
    };
    if (!isSupported) {
      throw unsupported("the type of " + message.name() + "." + field.name());
    }
    return field.type().toUpperCase(Locale.ROOT);
  }

  private boolean isMessage(Field field) {
    return protocol.messages.containsKey(field.type());
  }

  private boolean isEnum(MessageType message, Field field) {
    return message.enums().containsKey(field.type()) || protocol.enums.containsKey(field.type());
  }

  private void emit(String format, Object... arguments) {
    out.append(String.format(Locale.ROOT, format, arguments)).append('\n');
  }
}
