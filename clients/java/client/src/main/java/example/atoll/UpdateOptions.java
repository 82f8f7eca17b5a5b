package example.atoll;

import java.time.Duration;
import java.util.Map;
import java.util.function.Consumer;

/** The options of an update, which apply to its reads and its writes. */
public final class UpdateOptions {
  Consumer<GetOptions> get = options -> {};
  Consumer<WriteOptions<?>> write = options -> {};
  Consumer<PutOptions> put = options -> {};
  boolean hasMetadata;
  boolean hasQuorum;

  UpdateOptions() {}

  /** Overrides the client's timeout, for each read and each write. */
  public UpdateOptions timeout(Duration timeout) {
    get = get.andThen(options -> options.timeout(timeout));
    write = write.andThen(options -> options.timeout(timeout));
    return this;
  }

  /** Sets {@code r}, the number of replicas that must respond. */
  public UpdateOptions readQuorum(Quorum quorum) {
    hasQuorum = true;
    get = get.andThen(options -> options.readQuorum(quorum));
    return this;
  }

  /** Sets {@code pr}, the number of primary replicas that must respond. */
  public UpdateOptions primaryReadQuorum(Quorum quorum) {
    get = get.andThen(options -> options.primaryReadQuorum(quorum));
    return this;
  }

  /** Sets {@code w}, the number of replicas that must acknowledge a write. */
  public UpdateOptions writeQuorum(Quorum quorum) {
    hasQuorum = true;
    write = write.andThen(options -> options.writeQuorum(quorum));
    return this;
  }

  /** Sets {@code pw}, the number of primary replicas that must acknowledge a write. */
  public UpdateOptions primaryWriteQuorum(Quorum quorum) {
    write = write.andThen(options -> options.primaryWriteQuorum(quorum));
    return this;
  }

  /** Overrides the bucket's durability. */
  public UpdateOptions durability(Durability durability) {
    write = write.andThen(options -> options.durability(durability));
    return this;
  }

  /** Sets the time until the key expires. It is rounded up to whole seconds. */
  public UpdateOptions ttl(Duration ttl) {
    put = put.andThen(options -> options.ttl(ttl));
    return this;
  }

  /** Sets the content type. By default, that of the newest sibling is kept if it fits the value. */
  public UpdateOptions contentType(String contentType) {
    put = put.andThen(options -> options.contentType(contentType));
    return this;
  }

  /**
   * Replaces the stored metadata, so an empty map clears it. It must be ASCII, and names are stored
   * in lower case.
   */
  public UpdateOptions metadata(Map<String, String> metadata) {
    hasMetadata = true;
    put = put.andThen(options -> options.metadata(metadata));
    return this;
  }
}
