package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.node.MissingNode;
import com.fasterxml.jackson.databind.util.RawValue;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.reflect.Type;

/**
 * Converts values. The protocol always uses {@link #DEFAULT}, whatever the application's mapper.
 */
record Json(ObjectMapper mapper) {
  static final Json DEFAULT =
      new Json(
          JsonMapper.builder()
              .addModule(new JavaTimeModule())
              .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
              .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
              .enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS)
              .build());

  /** Parses a document. If it is not JSON, the result is a node without any field. */
  static JsonNode tree(byte[] document) {
    try {
      return DEFAULT.mapper.readTree(document);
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
      return mapper.writeValueAsBytes(value);
    } catch (IOException e) {
      throw new IllegalArgumentException("cannot write the value as JSON: " + e.getMessage(), e);
    }
  }

  <T> T decode(byte[] value, Type type) {
    try {
      return mapper.readValue(value, mapper.constructType(type));
    } catch (IOException e) {
      throw new UncheckedIOException("the value is not the JSON of " + type.getTypeName(), e);
    }
  }

  /** Keeps the client's own types from being stored by mistake, at any depth of a value. */
  static final class Refusal extends JsonSerializer<Object> {
    @Override
    public void serialize(Object value, JsonGenerator output, SerializerProvider provider)
        throws IOException {
      provider.reportMappingProblem(
          value instanceof Change
              ? "a Change is not a value: send it with change()"
              : "the result of a read is not a value: use its bytes(), text() or json()");
    }
  }
}
