package example.atoll;

import com.fasterxml.jackson.core.type.TypeReference;
import java.time.Instant;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * The state of a key. The methods that return its value are empty for an absent key, and fail with
 * {@link ErrorCodes#SIBLINGS} if the key has several values.
 *
 * @param siblings no version, one, or several that were written concurrently
 * @param context the causal context, an opaque string that identifies these versions to a later
 *     write
 * @param etag for {@link WriteOptions#ifMatch}; empty for an absent key, and for siblings in
 *     batches, listings and feeds
 * @param deleted whether the key had a value, and the cluster still knows of its deletion
 */
public record KeyState(List<Version> siblings, String context, String etag, boolean deleted)
    implements OperationResult {
  /** Copies the siblings. */
  public KeyState {
    siblings = List.copyOf(siblings);
  }

  /** Returns a state for the tests of an application. Without a version, the key is absent. */
  public static KeyState of(Version... siblings) {
    String etag = Stream.of(siblings).map(Version::etag).collect(Collectors.joining("-"));
    return new KeyState(List.of(siblings), etag, etag, false);
  }

  /** Returns true if the key has any value. */
  public boolean exists() {
    return !siblings.isEmpty();
  }

  /** Returns the only version. */
  public Optional<Version> version() {
    if (siblings.size() > 1) {
      throw new AtollException(
          Problem.local(
              ErrorCodes.SIBLINGS,
              "the key has " + siblings.size() + " concurrent values: merge them with update()"));
    }
    return siblings.stream().findFirst();
  }

  /** Returns the value. */
  public Optional<byte[]> bytes() {
    return version().map(Version::bytes);
  }

  /** Returns the value, decoded as UTF-8. */
  public Optional<String> text() {
    return version().map(Version::text);
  }

  /** Returns the value, decoded as by {@link Version#json(Class)}. */
  public <T> Optional<T> json(Class<T> type) {
    return version().map(version -> version.json(type));
  }

  /** Returns the value, decoded as the JSON of a {@link JsonType generic type}. */
  public <T> Optional<T> json(TypeReference<T> type) {
    return version().map(version -> version.json(type));
  }

  /** Returns when the last version expires, unless one never does. */
  public Optional<Instant> expiresAt() {
    if (siblings.stream().anyMatch(version -> version.expiresAt().isEmpty())) {
      return Optional.empty();
    }
    return siblings.stream()
        .flatMap(version -> version.expiresAt().stream())
        .max(Comparator.naturalOrder());
  }
}
