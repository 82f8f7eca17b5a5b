package example.atoll.spring;

import example.atoll.AtollException;
import example.atoll.Bucket;
import example.atoll.ErrorCodes;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Objects;
import java.util.regex.Pattern;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.core.serializer.DefaultDeserializer;
import org.springframework.core.serializer.DefaultSerializer;
import org.springframework.core.serializer.Deserializer;
import org.springframework.core.serializer.Serializer;
import org.springframework.session.MapSession;
import org.springframework.session.SessionRepository;
import org.springframework.util.ClassUtils;

/**
 * Stores sessions in a bucket that has the property {@code delete_wins}.
 *
 * <p>A save writes only the attributes that its request has changed, and is a touch if there are
 * none. It never undoes a logout or a change of ID. The cluster expires sessions, so there are no
 * session events, and no index by user.
 *
 * <p>The repository is thread-safe once it is configured.
 */
public class AtollSessionRepository implements SessionRepository<AtollSession>, InitializingBean {
  private static final Logger LOG = System.getLogger(AtollSessionRepository.class.getName());

  /** A cookie can hold any text, also one that the cluster would refuse as a key. */
  private static final Pattern ID = Pattern.compile("[0-9a-f-]{36}");

  private final Bucket bucket;
  private Duration defaultMaxInactiveInterval = MapSession.DEFAULT_MAX_INACTIVE_INTERVAL;
  private AttributeCodec codec =
      new AttributeCodec(
          new DefaultSerializer(), new DefaultDeserializer(ClassUtils.getDefaultClassLoader()));
  private volatile boolean isBucketChecked;
  private volatile boolean areScopesChecked;

  /** Creates a repository. The API key needs the scopes read, write and delete for the bucket. */
  public AtollSessionRepository(Bucket bucket) {
    this.bucket = Objects.requireNonNull(bucket, "bucket");
  }

  /** Sets the TTL of new sessions. The default is 30 minutes. */
  public void setDefaultMaxInactiveInterval(Duration interval) {
    defaultMaxInactiveInterval = Objects.requireNonNull(interval, "interval");
  }

  /** Sets the format of attributes. The default is Java serialization. */
  public void setSerialization(Serializer<Object> serializer, Deserializer<Object> deserializer) {
    codec =
        new AttributeCodec(
            Objects.requireNonNull(serializer, "serializer"),
            Objects.requireNonNull(deserializer, "deserializer"));
  }

  /**
   * Checks the bucket and the API key. If the cluster cannot be asked, the first use of a session
   * checks the bucket instead.
   *
   * @throws IllegalStateException if the bucket lacks {@code delete_wins}, the API key is refused
   *     or lacks a scope, or the cluster's certificate is not trusted
   */
  @Override
  public void afterPropertiesSet() {
    try {
      checkBucket();
      checkScopes();
    } catch (AtollException e) {
      StartupCheck.failIfMisconfigured(e);
      if (e.hasCode(ErrorCodes.FORBIDDEN)) {
        throw new IllegalStateException(
            "The API key has no access to the session bucket " + bucket.name(), e);
      }
      LOG.log(
          Level.WARNING,
          "Cannot check the session bucket {0} yet: {1}",
          bucket.name(),
          e.getMessage());
    }
  }

  @Override
  public AtollSession createSession() {
    return new AtollSession(bucket, codec, defaultMaxInactiveInterval);
  }

  @Override
  public void save(AtollSession session) {
    checkBucket();
    session.save();
  }

  /** Reads a session without renewing it. Returns null if there is none. */
  @Override
  public AtollSession findById(String id) {
    if (!ID.matcher(id).matches()) {
      return null;
    }
    checkBucket();
    return StoredSession.read(bucket, id)
        .map(stored -> new AtollSession(bucket, codec, id, stored))
        .orElse(null);
  }

  @Override
  public void deleteById(String id) {
    if (ID.matcher(id).matches()) {
      checkBucket();
      bucket.delete(id);
    }
  }

  Bucket bucket() {
    return bucket;
  }

  void checkScopes() {
    if (!areScopesChecked) {
      StartupCheck.checkScopes(bucket);
      areScopesChecked = true;
    }
  }

  private void checkBucket() {
    if (isBucketChecked) {
      return;
    }
    if (!bucket.properties().deleteWins()) {
      throw new IllegalStateException(
          "The session bucket lacks delete_wins, so a save could undo a logout. "
              + "Run: atoll bucket set %s --delete-wins".formatted(bucket.name()));
    }
    isBucketChecked = true;
  }
}
