package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.core.type.TypeReference;
import java.io.Serializable;
import java.io.UncheckedIOException;
import java.lang.reflect.Type;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collections;
import java.util.Map;
import java.util.Optional;

/**
 * One value of a key. It is immutable. A mapper is not serialized with it: if the client had one of
 * yours, a deserialized version refuses {@code json}.
 */
public final class Version implements Serializable {
  private static final long serialVersionUID = 1;

  record Attributes(
      String contentType,
      String type,
      Map<String, String> metadata,
      String etag,
      Optional<Instant> lastModified,
      Optional<Instant> expiresAt) {}

  /** The serialized form. Its times can be null. */
  private record Saved(
      byte[] value,
      String contentType,
      String type,
      Map<String, String> metadata,
      String etag,
      Instant lastModified,
      Instant expiresAt,
      boolean hasDefaultMapper)
      implements Serializable {
    private Object readResolve() {
      var attributes =
          new Attributes(
              contentType,
              type,
              metadata,
              etag,
              Optional.ofNullable(lastModified),
              Optional.ofNullable(expiresAt));
      return new Version(value, attributes, hasDefaultMapper ? Json.DEFAULT : null);
    }
  }

  private final transient byte[] value;
  private final transient Attributes attributes;

  /** It is null if serialization has left the application's mapper behind. */
  private final transient Json json;

  Version(byte[] value, Attributes attributes, Json json) {
    this.value = value;
    this.attributes = attributes;
    this.json = json;
  }

  /** Returns the version that a put of this value would store, for the tests of an application. */
  public static Version of(Object value) {
    return stored(value, Json.DEFAULT);
  }

  /** Like {@link #of(Object)}, with an {@code ObjectMapper} of Jackson 2 or 3. */
  public static Version of(Object value, Object mapper) {
    return stored(value, Json.of(mapper));
  }

  private static Version stored(Object value, Json json) {
    Content content = Content.of(value, json);
    String etag = Integer.toHexString(Arrays.hashCode(content.bytes()));
    return new Version(
        content.bytes(),
        new Attributes(content.type(), "", Map.of(), etag, Optional.empty(), Optional.empty()),
        json);
  }

  /** Returns a copy of the value. The value of a CRDT is JSON. */
  public byte[] bytes() {
    return value.clone();
  }

  /** Returns the value, decoded as UTF-8. */
  public String text() {
    return new String(value, UTF_8);
  }

  /**
   * Returns the value, decoded as JSON. JSON's {@code null} becomes null.
   *
   * @throws UncheckedIOException if the value is not the JSON of this type
   * @throws IllegalArgumentException if the type needs a JSON library that the client is not using
   */
  public <T> T json(Class<T> type) {
    return decode(type);
  }

  /** Like {@link #json(Class)}, for a {@link JsonType generic type}. */
  public <T> T json(TypeReference<T> type) {
    return decode(type.getType());
  }

  private <T> T decode(Type type) {
    if (json == null) {
      // The default mapper could misread the value without an error.
      throw new IllegalStateException(
          "the client's mapper was not serialized: pass bytes() to your mapper");
    }
    return json.decode(value, type);
  }

  private Object writeReplace() {
    return new Saved(
        value,
        contentType(),
        attributes.type,
        Map.copyOf(attributes.metadata),
        etag(),
        lastModified().orElse(null),
        expiresAt().orElse(null),
        json == Json.DEFAULT);
  }

  /** Returns the content type. */
  public String contentType() {
    return attributes.contentType;
  }

  /** Returns {@code counter}, {@code set}, {@code register} or {@code map} for a CRDT. */
  public Optional<String> type() {
    return Parser.nonEmpty(attributes.type);
  }

  /** Returns the metadata, with its names in lower case. */
  public Map<String, String> metadata() {
    return Collections.unmodifiableMap(attributes.metadata);
  }

  /** Returns the ETag, without quotes. */
  public String etag() {
    return attributes.etag;
  }

  /** Returns the time of the write. */
  public Optional<Instant> lastModified() {
    return attributes.lastModified;
  }

  /** Returns when the version expires, if it does. */
  public Optional<Instant> expiresAt() {
    return attributes.expiresAt;
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Version version
        && Arrays.equals(value, version.value)
        && attributes.equals(version.attributes);
  }

  @Override
  public int hashCode() {
    return 31 * Arrays.hashCode(value) + attributes.hashCode();
  }

  @Override
  public String toString() {
    return "Version[" + value.length + " bytes of " + contentType() + ", etag=" + etag() + "]";
  }
}
