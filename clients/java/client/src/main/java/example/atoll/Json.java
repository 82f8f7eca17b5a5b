package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.MissingNode;
import com.fasterxml.jackson.databind.util.RawValue;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.reflect.Type;
import java.util.Objects;

/** Converts values, with the mapper that a client was given. */
record Json(Codec codec) {
  /** A JSON library. Its signatures name no type of Jackson, which the shaded jar relocates. */
  interface Codec {
    byte[] write(Object value) throws IOException;

    <T> T read(byte[] value, Type type) throws IOException;
  }

  /** For the client's own documents, whatever the application's mapper. */
  static final Json PROTOCOL = new Json(new Jackson2(null));

  /** For values. It prefers the application's Jackson 2, whose annotations the values can have. */
  static final Json DEFAULT = findDefault();

  private static final ObjectMapper TREES =
      new ObjectMapper().enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS);

  private static Json findDefault() {
    try {
      return load("Jackson2", null);
    } catch (IllegalArgumentException | LinkageError e) {
      return PROTOCOL;
    }
  }

  static Json of(Object mapper) {
    if (Objects.requireNonNull(mapper, "mapper") instanceof ObjectMapper) {
      return new Json(new Jackson2(mapper));
    }
    for (Class<?> type = mapper.getClass(); type != null; type = type.getSuperclass()) {
      if (type.getName().equals(JsonGuard.JACKSON_2 + "databind.ObjectMapper")) {
        return load("Jackson2", mapper);
      }
      if (type.getName().equals(JsonGuard.JACKSON_3 + "databind.ObjectMapper")) {
        return load("Jackson3", mapper);
      }
    }
    throw new IllegalArgumentException(
        mapper.getClass().getName() + " is not an ObjectMapper of Jackson 2 or 3");
  }

  /** Loads the codec for a library of the application. Shading does not rewrite a computed name. */
  private static Json load(String codec, Object mapper) {
    try {
      Class<?> type = Class.forName(Json.class.getPackageName() + "." + codec);
      return new Json((Codec) type.getDeclaredConstructor(Object.class).newInstance(mapper));
    } catch (ReflectiveOperationException e) {
      throw new IllegalArgumentException("cannot use the application's Jackson", e);
    }
  }

  /** Parses a document. If it is not JSON, the result is a node without any field. */
  static JsonNode tree(byte[] document) {
    try {
      return TREES.readTree(document);
    } catch (IOException e) {
      return MissingNode.getInstance();
    }
  }

  /** Embeds encoded JSON in a document, on one line. A line break in JSON is only white space. */
  static RawValue embed(byte[] encoded) {
    return new RawValue(new String(encoded, UTF_8).replace('\n', ' ').replace('\r', ' '));
  }

  byte[] encode(Object value) {
    try {
      return codec.write(value);
    } catch (IOException e) {
      throw new IllegalArgumentException("cannot write the value as JSON: " + e.getMessage(), e);
    }
  }

  <T> T decode(byte[] value, Type type) {
    try {
      return codec.read(value, type);
    } catch (IOException e) {
      if (JsonGuard.isRefusal(e)) {
        throw new IllegalArgumentException(e.getMessage(), e);
      }
      throw new UncheckedIOException("the value is not the JSON of " + type.getTypeName(), e);
    }
  }
}
