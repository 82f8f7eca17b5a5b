package example.atoll.spring;

import java.util.Base64;
import org.springframework.core.serializer.Deserializer;
import org.springframework.core.serializer.Serializer;
import org.springframework.core.serializer.support.DeserializingConverter;
import org.springframework.core.serializer.support.SerializingConverter;

/** Converts between the value of an attribute and the text of its register. */
record AttributeCodec(Serializer<Object> serializer, Deserializer<Object> deserializer) {
  String encode(Object value) {
    return Base64.getEncoder().encodeToString(new SerializingConverter(serializer).convert(value));
  }

  Object decode(String text) {
    return new DeserializingConverter(deserializer).convert(Base64.getDecoder().decode(text));
  }
}
