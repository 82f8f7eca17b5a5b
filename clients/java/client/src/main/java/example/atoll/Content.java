package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.InputStream;
import java.io.Reader;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.Optional;
import java.util.regex.Pattern;

/** The bytes and the content type with which a value is stored. */
record Content(byte[] bytes, String type) {
  /** The JSON of these types is not their content, so storing one is a mistake. */
  private static final List<Class<?>> NOT_VALUES =
      List.of(
          InputStream.class,
          Reader.class,
          ByteBuffer.class,
          Path.class,
          Optional.class,
          UpdateAction.class);

  private static final Pattern OTHER_CHARSET =
      Pattern.compile("(?i)(;\\s*charset=)(?!\"?utf-8\\b)(\"[^\"]*\"|[^;\"]*)");

  static Content of(Object value, Json json) {
    Objects.requireNonNull(value, "value");
    Arguments.check(
        NOT_VALUES.stream().noneMatch(type -> type.isInstance(value)),
        value.getClass().getName() + " is not a value: pass its content");
    if (value instanceof byte[] bytes) {
      // An abandoned attempt may read the body after the call has returned.
      return new Content(bytes.clone(), "application/octet-stream");
    }
    if (value instanceof String text) {
      return new Content(Arguments.unicode(text).getBytes(UTF_8), "text/plain; charset=utf-8");
    }
    return new Content(json.encode(value), "application/json");
  }

  /** Corrects the charset of a kept content type, because text and JSON are stored as UTF-8. */
  static String withCharsetOf(Object value, String type) {
    return value instanceof byte[] ? type : OTHER_CHARSET.matcher(type).replaceAll("$1utf-8");
  }

  /** A JSON type needs JSON, and any other type needs text or bytes. */
  static boolean fits(Object value, String type) {
    String name = type.split(";", 2)[0].strip().toLowerCase(Locale.ROOT);
    boolean isJson = name.equals("application/json") || name.endsWith("+json");
    if (value instanceof String text) {
      return isJson ? !Json.tree(text.getBytes(UTF_8)).isMissingNode() : !type.isEmpty();
    }
    if (value instanceof byte[] bytes) {
      return isJson ? !Json.tree(bytes).isMissingNode() : !type.isEmpty();
    }
    return isJson;
  }
}
