package example.atoll;

import java.time.Instant;
import java.util.Comparator;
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
  Optional<Version> newest() {
    Comparator<Version> byTime =
        Comparator.comparing(version -> version.lastModified().orElse(Instant.MIN));
    return state.siblings().stream().max(byTime.thenComparing(Version::etag));
  }
}
