package example.atoll.spring;

import example.atoll.AtollException;
import example.atoll.Bucket;
import example.atoll.Change;
import example.atoll.ChangeOptions;
import example.atoll.ErrorCodes;
import example.atoll.KeyState;
import example.atoll.TouchOptions;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.springframework.core.serializer.support.SerializationFailedException;
import org.springframework.session.Session;

/**
 * One request's copy of a session. It is thread-safe, because an asynchronous page uses it while
 * the request's first thread saves it.
 *
 * <p>Only the first write of a new, random ID lacks a causal context. Every later write has one, or
 * is a touch, so it loses to a delete. A copy that has noticed the end of its session writes
 * nothing more. An incomplete map in the response to a change does not show that end: see {@link
 * StoredSession}.
 */
public final class AtollSession implements Session {
  /** Spring stores a bean with {@code @SessionScope} in an attribute with this prefix. */
  private static final String SCOPED_BEAN = "scopedTarget.";

  /** It is held during a save. A monitor would pin a virtual thread before Java 24. */
  private final Lock lock = new ReentrantLock();

  private final Bucket bucket;
  private final AttributeCodec codec;
  private final Instant creationTime;

  /** The encoded attributes, as this copy has read or last saved them. */
  private final Map<String, String> saved = new HashMap<>();

  /** The attributes that have been decoded or set. */
  private final Map<String, Object> values = new HashMap<>();

  /** The names of the attributes that have been set or removed since the last save. */
  private final Set<String> modified = new HashSet<>();

  /** The encodings that could not be read. They stay stored, for servers that can read them. */
  private final Set<String> unreadable = new HashSet<>();

  /** Null until the first save. */
  private String context;

  private volatile String id;
  private volatile Instant lastAccessedTime;
  private volatile Duration ttl;
  private Duration savedTtl;
  private boolean needsTouch = true;
  private volatile boolean hasEnded;

  AtollSession(Bucket bucket, AttributeCodec codec, Duration ttl) {
    this.bucket = bucket;
    this.codec = codec;
    this.ttl = ttl;
    id = newId();
    creationTime = Instant.now().truncatedTo(ChronoUnit.MILLIS);
    lastAccessedTime = creationTime;
  }

  AtollSession(Bucket bucket, AttributeCodec codec, String id, StoredSession stored) {
    this.bucket = bucket;
    this.codec = codec;
    this.id = id;
    creationTime = stored.createdAt();
    lastAccessedTime = stored.lastAccessedAt();
    ttl = stored.ttl();
    savedTtl = ttl;
    context = stored.context();
    saved.putAll(stored.attributes());
  }

  @Override
  public String getId() {
    return id;
  }

  /**
   * Moves the stored session to a new ID at once, so that the old ID is invalid even if this copy
   * is never saved. If another request has deleted or moved the session, nothing is stored under
   * the new ID.
   */
  @Override
  public String changeSessionId() {
    lock.lock();
    try {
      String newId = newId();
      if (context != null && !hasEnded) {
        moveTo(newId);
      }
      id = newId;
      return id;
    } finally {
      lock.unlock();
    }
  }

  @Override
  @SuppressWarnings("unchecked") // The interface lets the caller choose the type.
  public <T> T getAttribute(String name) {
    lock.lock();
    try {
      if (saved.containsKey(name) && !modified.contains(name)) {
        values.computeIfAbsent(name, this::decode);
      }
      return (T) values.get(name);
    } finally {
      lock.unlock();
    }
  }

  @Override
  public Set<String> getAttributeNames() {
    lock.lock();
    try {
      Set<String> names = new HashSet<>(saved.keySet());
      names.removeAll(modified);
      names.removeIf(name -> !values.containsKey(name) && decode(name) == null);
      names.addAll(values.keySet());
      return names;
    } finally {
      lock.unlock();
    }
  }

  private Object decode(String name) {
    String text = saved.get(name);
    Object value = unreadable.contains(text) ? null : codec.decode(name, text);
    if (value == null) {
      unreadable.add(text);
    }
    return value;
  }

  @Override
  public void setAttribute(String name, Object value) {
    lock.lock();
    try {
      modified.add(Objects.requireNonNull(name, "name"));
      if (value == null) {
        values.remove(name);
      } else {
        values.put(name, value);
      }
    } finally {
      lock.unlock();
    }
  }

  @Override
  public void removeAttribute(String name) {
    setAttribute(name, null);
  }

  @Override
  public Instant getCreationTime() {
    return creationTime;
  }

  @Override
  public Instant getLastAccessedTime() {
    return lastAccessedTime;
  }

  /** Makes the next save renew the session. The cluster counts the TTL from that save. */
  @Override
  public void setLastAccessedTime(Instant time) {
    lock.lock();
    try {
      lastAccessedTime = Objects.requireNonNull(time, "time");
      needsTouch = true;
    } finally {
      lock.unlock();
    }
  }

  @Override
  public Duration getMaxInactiveInterval() {
    return ttl;
  }

  /** Sets the session's TTL. With a negative one it never expires, and with zero it ends. */
  @Override
  public void setMaxInactiveInterval(Duration interval) {
    lock.lock();
    try {
      ttl = Objects.requireNonNull(interval, "interval");
    } finally {
      lock.unlock();
    }
  }

  @Override
  public boolean isExpired() {
    return hasEnded || (!ttl.isNegative() && !Instant.now().isBefore(lastAccessedTime.plus(ttl)));
  }

  void save() {
    lock.lock();
    try {
      if (hasEnded) {
        return;
      }
      if (ttl.isZero()) {
        bucket.delete(id);
        hasEnded = true;
        return;
      }
      Map<String, String> assigned = encodeScopedBeans();
      Set<String> removed = new HashSet<>();
      for (String name : modified) {
        if (values.containsKey(name)) {
          assigned.put(name, codec.encode(values.get(name)));
        } else if (saved.containsKey(name)) {
          removed.add(name);
        }
      }
      // Frameworks often set an attribute to the value that it already has.
      assigned.entrySet().removeIf(entry -> isUnchanged(entry.getKey(), entry.getValue()));
      store(assigned, removed);
      saved.putAll(assigned);
      saved.keySet().removeAll(removed);
      savedTtl = ttl;
      modified.clear();
      needsTouch = false;
    } finally {
      lock.unlock();
    }
  }

  /** Reading alone can change a value's encoding: a {@code HashMap} forgets its capacity. */
  private boolean isUnchanged(String name, String text) {
    if (text.equals(saved.get(name))) {
      return true;
    }
    Object unmodified = saved.containsKey(name) ? decode(name) : null;
    return unmodified != null && text.equals(codec.encode(unmodified));
  }

  /**
   * Spring sets the beans that a request has used only when the request ends. By then the browser
   * may have the response, and its next request would read the old state. So the save that precedes
   * the response includes them.
   */
  private Map<String, String> encodeScopedBeans() {
    Map<String, String> encoded = new HashMap<>();
    for (String name : values.keySet()) {
      if (name.startsWith(SCOPED_BEAN) && !modified.contains(name)) {
        try {
          encoded.put(name, codec.encode(values.get(name)));
        } catch (SerializationFailedException e) {
          // Another thread may be changing the bean. The last save reports a lasting failure.
        }
      }
    }
    return encoded;
  }

  private void store(Map<String, String> assigned, Set<String> removed) {
    if (context == null) {
      create(assigned);
    } else if (!ttl.equals(savedTtl) || !assigned.isEmpty() || !removed.isEmpty()) {
      modify(assigned, removed);
    } else if (needsTouch) {
      touch(id, ttl).ifPresent(state -> followStoredTtl(id, state, ttl));
    }
  }

  private void create(Map<String, String> attributes) {
    Optional<StoredSession> created =
        write(id, StoredSession.creation(creationTime, ttl, attributes), "", ttl);
    hasEnded = created.isEmpty();
    created.ifPresent(stored -> context = stored.context());
  }

  private void modify(Map<String, String> assigned, Set<String> removed) {
    Change.OfMap change = StoredSession.modification(assigned, removed);
    Optional<StoredSession> result =
        apply(ttl.equals(savedTtl) ? change : StoredSession.withTtl(change, ttl));
    // A removal spares a value that a parallel request has saved since this copy was read.
    if (result.isPresent() && !Collections.disjoint(result.get().attributes().keySet(), removed)) {
      apply(StoredSession.modification(Map.of(), removed));
    }
  }

  private Optional<StoredSession> apply(Change change) {
    // If the session has expired, the map that this change leaves behind must expire too.
    Optional<StoredSession> result = write(id, change, context, ttl.isNegative() ? savedTtl : ttl);
    result.ifPresent(stored -> context = stored.context());
    return result;
  }

  private void moveTo(String newId) {
    // This read notices a logout, and finds the attributes that parallel requests have saved.
    Optional<StoredSession> moved =
        StoredSession.read(bucket, id)
            .flatMap(current ->
                write(
                    newId,
                    StoredSession.creation(creationTime, current.ttl(), current.attributes()),
                    "",
                    current.ttl()));
    bucket.delete(id);
    hasEnded = moved.isEmpty();
    moved.ifPresent(this::refresh);
  }

  /** Shows the attributes of parallel requests, so that a login can replace or remove them. */
  private void refresh(StoredSession stored) {
    Map<String, String> current = stored.attributes();
    values
        .keySet()
        .removeIf(name -> !modified.contains(name) && !saved.get(name).equals(current.get(name)));
    saved.clear();
    saved.putAll(current);
    context = stored.context();
  }

  /** Returns the session after the change, if the response has all of it. */
  private Optional<StoredSession> write(String key, Change change, String seen, Duration newTtl) {
    Consumer<ChangeOptions> settings =
        options -> {
          options.context(seen);
          if (!newTtl.isNegative()) {
            options.ttl(newTtl);
          }
        };
    Optional<KeyState> state = unlessDeleted(() -> bucket.changeAndGet(key, change, settings));
    state.ifPresent(written -> followStoredTtl(key, written, newTtl));
    return state.flatMap(StoredSession::of);
  }

  /** A write that loses to a logout ends this copy, and is no error. */
  private Optional<KeyState> unlessDeleted(Supplier<KeyState> write) {
    try {
      return Optional.of(write.get());
    } catch (AtollException e) {
      if (!e.hasCode(ErrorCodes.KEY_DELETED)) {
        throw e;
      }
      hasEnded = true;
      return Optional.empty();
    }
  }

  /**
   * Corrects the expiry if a parallel request has given the session another TTL than the one that
   * was sent, or if the session must not expire. Only a touch can remove an expiry.
   */
  private void followStoredTtl(String key, KeyState state, Duration sent) {
    StoredSession.of(state)
        .filter(stored ->
            stored.ttl().isNegative() ? stored.expiresAt().isPresent() : !stored.ttl().equals(sent))
        .ifPresent(stored -> touch(key, stored.ttl()));
  }

  private Optional<KeyState> touch(String key, Duration newTtl) {
    Consumer<TouchOptions> settings =
        options -> {
          if (newTtl.isNegative()) {
            options.withoutExpiry();
          } else {
            options.ttl(newTtl);
          }
        };
    return unlessDeleted(() -> bucket.touchAndGet(key, settings));
  }

  private static String newId() {
    return UUID.randomUUID().toString();
  }
}
