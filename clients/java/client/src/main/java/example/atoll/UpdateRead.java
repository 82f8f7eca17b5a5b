package example.atoll;

import java.nio.ByteBuffer;
import java.time.Instant;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;

/**
 * What an update reads.
 *
 * @param state the state of the key
 * @param customExpiry a time or "never" if the bucket has a TTL and the expiry does not come from
 *     it, and otherwise empty
 * @param isLww whether a write without a condition would replace a newer value
 */
record UpdateRead(KeyState state, String customExpiry, boolean isLww) {
  /** All that a touch leaves unchanged, for a comparison with {@code equals}. */
  List<List<Object>> content() {
    return state.siblings().stream().map(UpdateRead::contentOf).toList();
  }

  private static List<Object> contentOf(Version version) {
    return List.of(
        ByteBuffer.wrap(version.bytes()),
        version.type(),
        version.contentType(),
        version.metadata());
  }

  Optional<Version> newest() {
    Comparator<Version> byTime =
        Comparator.comparing(version -> version.lastModified().orElse(Instant.MIN));
    return state.siblings().stream().max(byTime.thenComparing(Version::etag));
  }
}
