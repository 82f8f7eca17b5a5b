package example.atoll;

import java.util.Objects;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * An operation for {@link AtollClient#batch}. It takes the options of the single call, except for
 * conditions and conversion. Quorums, durability and the timeout are {@link BatchOptions options of
 * the whole batch}.
 */
public final class Operation {
  enum Kind {
    GET,
    PUT,
    DELETE,
    CHANGE,
    TOUCH
  }

  final Kind kind;
  final Function<Requests, Request> request;
  private final String bucket;
  private final String key;

  private Operation(Kind kind, String bucket, String key, Function<Requests, Request> request) {
    this.kind = kind;
    this.bucket = Objects.requireNonNull(bucket, "bucket");
    this.key = Objects.requireNonNull(key, "key");
    this.request = request;
  }

  /** Returns a {@link Bucket#get get}. */
  public static Operation get(String bucket, String key) {
    return new Operation(Kind.GET, bucket, key, requests -> requests.get(key));
  }

  /** Returns a {@link Bucket#put put}. */
  public static Operation put(String bucket, String key, Object value) {
    return put(bucket, key, value, options -> {});
  }

  /** Returns a {@link Bucket#put put} with options. */
  public static Operation put(
      String bucket, String key, Object value, Consumer<PutOptions> options) {
    return new Operation(Kind.PUT, bucket, key, requests -> requests.put(key, value, options));
  }

  /** Returns a {@link Bucket#delete delete}. */
  public static Operation delete(String bucket, String key) {
    return delete(bucket, key, options -> {});
  }

  /** Returns a {@link Bucket#delete delete} with options. */
  public static Operation delete(String bucket, String key, Consumer<DeleteOptions> options) {
    return new Operation(Kind.DELETE, bucket, key, requests -> requests.delete(key, options));
  }

  /** Returns a {@link Bucket#change change}. */
  public static Operation change(String bucket, String key, Change change) {
    return change(bucket, key, change, options -> {});
  }

  /** Returns a {@link Bucket#change change} with options. */
  public static Operation change(
      String bucket, String key, Change change, Consumer<ChangeOptions> options) {
    return new Operation(
        Kind.CHANGE, bucket, key, requests -> requests.change(key, change, options));
  }

  /** Returns a {@link Bucket#touch touch}. */
  public static Operation touch(String bucket, String key) {
    return touch(bucket, key, options -> {});
  }

  /** Returns a {@link Bucket#touch touch} with options. */
  public static Operation touch(String bucket, String key, Consumer<TouchOptions> options) {
    return new Operation(Kind.TOUCH, bucket, key, requests -> requests.touch(key, options));
  }

  /** Returns the name of the bucket. */
  public String bucket() {
    return bucket;
  }

  /** Returns the key. */
  public String key() {
    return key;
  }
}
