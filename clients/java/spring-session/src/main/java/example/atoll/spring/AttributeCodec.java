package example.atoll.spring;

import java.io.InvalidClassException;
import java.lang.System.Logger;
import java.util.Base64;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.serializer.Deserializer;
import org.springframework.core.serializer.Serializer;
import org.springframework.core.serializer.support.DeserializingConverter;
import org.springframework.core.serializer.support.SerializationFailedException;
import org.springframework.core.serializer.support.SerializingConverter;

/** Converts between the value of an attribute and the text of its register. */
record AttributeCodec(Serializer<Object> serializer, Deserializer<Object> deserializer) {
  private static final Logger LOG = System.getLogger(AtollSessionRepository.class.getName());

  String encode(Object value) {
    return Base64.getEncoder().encodeToString(new SerializingConverter(serializer).convert(value));
  }

  /** Logs a warning and returns null if the attribute cannot be read. */
  Object decode(String name, String text) {
    try {
      return new DeserializingConverter(deserializer).convert(Base64.getDecoder().decode(text));
    } catch (SerializationFailedException | IllegalArgumentException e) {
      Throwable cause = NestedExceptionUtils.getMostSpecificCause(e);
      // Other messages may quote the value.
      boolean namesClass =
          cause instanceof InvalidClassException || cause instanceof ClassNotFoundException;
      LOG.log(
          Logger.Level.WARNING,
          "The session attribute {0} cannot be deserialized, and is treated as absent: {1}",
          name,
          namesClass ? cause.toString() : cause.getClass().getName());
      return null;
    }
  }
}
