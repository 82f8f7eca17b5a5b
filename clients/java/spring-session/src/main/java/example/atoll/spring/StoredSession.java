package example.atoll.spring;

import example.atoll.Bucket;
import example.atoll.Change;
import example.atoll.KeyState;
import example.atoll.Quorum;
import example.atoll.Version;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/**
 * A session as the cluster has it: a map with a register for each attribute, so that changes of
 * different attributes merge.
 *
 * <pre>{@code
 * {"format":1, "created_ms":1700000000000, "ttl_s":1800, "attributes":{"name":"BASE64"}}
 * }</pre>
 *
 * <p>Only {@link #creation} writes the creation time. A late save can leave a map behind after an
 * expiry or a delete, but that map has no creation time, and is therefore no session. During an
 * outage, fallback nodes can have such a map for a live session, because they have received only
 * its latest changes. So only the primary replicas can show that such a map is all there is.
 */
record StoredSession(
    Instant createdAt,
    Duration ttl,
    Map<String, String> attributes,
    Optional<Instant> expiresAt,
    String context) {
  private static final int CURRENT_FORMAT = 1;
  private static final String FORMAT = "format";
  private static final String CREATED = "created_ms";
  private static final String TTL = "ttl_s";
  private static final String ATTRIBUTES = "attributes";

  static Optional<StoredSession> read(Bucket bucket, String id) {
    KeyState state = bucket.get(id);
    if (!state.exists()) {
      return Optional.empty();
    }
    return of(state).or(() -> of(bucket.get(id, o -> o.primaryReadQuorum(Quorum.MAJORITY))));
  }

  static Optional<StoredSession> of(KeyState state) {
    if (state.version().flatMap(Version::type).filter("map"::equals).isEmpty()) {
      return Optional.empty();
    }
    // This copy has the default mapper, so the application's settings cannot affect a session.
    Map<?, ?> map = Version.of(state.bytes().orElseThrow()).json(Map.class);
    if (!map.containsKey(CREATED) || number(map, FORMAT) != CURRENT_FORMAT) {
      return Optional.empty();
    }
    Map<String, String> attributes = new HashMap<>();
    if (map.get(ATTRIBUTES) instanceof Map<?, ?> fields) {
      fields.forEach((name, value) -> attributes.put(name.toString(), String.valueOf(value)));
    }
    return Optional.of(
        new StoredSession(
            Instant.ofEpochMilli(number(map, CREATED)),
            Duration.ofSeconds(number(map, TTL)),
            attributes,
            state.expiresAt(),
            state.context()));
  }

  private static long number(Map<?, ?> map, String field) {
    return map.get(field) instanceof Number number ? number.longValue() : 0;
  }

  static Change creation(Instant createdAt, Duration ttl, Map<String, String> attributes) {
    return withTtl(modification(attributes, Set.of()), ttl)
        .andUpdate(FORMAT, Change.assign(CURRENT_FORMAT))
        .andUpdate(CREATED, Change.assign(createdAt.toEpochMilli()));
  }

  static Change.OfMap modification(Map<String, String> assigned, Set<String> removed) {
    Map<String, Change> fields = new HashMap<>();
    assigned.forEach((name, value) -> fields.put(name, Change.assign(value)));
    return Change.update(ATTRIBUTES, Change.update(fields).andDrop(removed));
  }

  static Change.OfMap withTtl(Change.OfMap change, Duration ttl) {
    // It is rounded up, as the TTL of the key is.
    long seconds = ttl.isNegative() ? -1 : ttl.minusNanos(1).toSeconds() + 1;
    return change.andUpdate(TTL, Change.assign(seconds));
  }

  /** A touch stores only the expiry. A session without one reports its creation time. */
  Instant lastAccessedAt() {
    return expiresAt
        .filter(expiry -> !ttl.isNegative())
        .map(expiry -> expiry.minus(ttl))
        .orElse(createdAt);
  }
}
