package example.atoll;

import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;

/**
 * A namespace of keys. It is thread-safe, and cheap to create. Every call can throw {@link
 * AtollException}. For binary keys, see {@link Keys}.
 */
public final class Bucket {
  /** A key that still conflicts after so many merges has too many writers for another to help. */
  private static final int MAX_UPDATE_ROUNDS = 50;

  /** Writes that one update repeats without a new merge, because only the ETag has changed. */
  private static final int MAX_UPDATE_RESENDS = 20;

  /** A condition is checked with the bucket's quorums, which may be higher than the caller's. */
  private static final List<String> UNCHECKED =
      List.of(ErrorCodes.QUORUM_UNAVAILABLE, ErrorCodes.ABSENCE_UNCONFIRMED);

  /** The write was refused because of another one, so a new merge can succeed. */
  private static final List<String> CONFLICTS =
      List.of(ErrorCodes.CONFLICT, ErrorCodes.TOO_MANY_SIBLINGS, ErrorCodes.PRECONDITION_FAILED);

  private final Dispatcher dispatcher;
  private final Requests requests;
  private final Parser parser;

  Bucket(Dispatcher dispatcher, Requests requests) {
    this.dispatcher = dispatcher;
    this.requests = requests;
    this.parser = new Parser(requests.json());
  }

  /** Returns the name of the bucket. */
  public String name() {
    return requests.bucket();
  }

  /** Reads properties of the bucket. Any API key with access to the bucket may do so. */
  public BucketProperties properties() {
    return dispatcher.send(requests.ofBucket("properties", "/v1/buckets/"), Parser::properties);
  }

  /** Reads a key. An absent key is not an error: see {@link KeyState#exists()}. */
  public KeyState get(String key) {
    return get(key, options -> {});
  }

  /** Like {@link #get(String)}, with options. */
  public KeyState get(String key, Consumer<GetOptions> options) {
    Request request = requests.get(key);
    options.accept(new GetOptions(request));
    return dispatcher.send(request, parser::read);
  }

  /**
   * Stores a {@code byte[]} or a {@code String} verbatim, and any other value as JSON. The value
   * replaces the versions of its {@link PutOptions#context context}. It becomes a sibling of all
   * others, unless the bucket is last-write-wins.
   *
   * @throws IllegalArgumentException if the JSON would lose content, such as a Kotlin {@code val
   *     isPaid} without Jackson's Kotlin module
   */
  public WriteResult put(String key, Object value) {
    return put(key, value, options -> {});
  }

  /** Like {@link #put(String, Object)}, with options. */
  public WriteResult put(String key, Object value, Consumer<PutOptions> options) {
    return dispatcher.send(requests.put(key, value, options), Parser::write);
  }

  /**
   * Removes the versions of a {@link DeleteOptions#context context}, or else all that a read finds.
   */
  public WriteResult delete(String key) {
    return delete(key, options -> {});
  }

  /** Like {@link #delete(String)}, with options. */
  public WriteResult delete(String key, Consumer<DeleteOptions> options) {
    return dispatcher.send(requests.delete(key, options), Parser::write);
  }

  /**
   * Applies a change to a CRDT. The first change of a key sets its type. The expiry stays, unless
   * the call or the bucket has a TTL.
   */
  public void change(String key, Change change) {
    change(key, change, options -> {});
  }

  /** Like {@link #change(String, Change)}, with options. */
  public void change(String key, Change change, Consumer<ChangeOptions> options) {
    dispatcher.send(requests.change(key, change, options), Parser::write);
  }

  /** Applies a change, and returns the new state. It also needs the {@code read} scope. */
  public KeyState changeAndGet(String key, Change change) {
    return changeAndGet(key, change, options -> {});
  }

  /** Like {@link #changeAndGet(String, Change)}, with options. */
  public KeyState changeAndGet(String key, Change change, Consumer<ChangeOptions> options) {
    return writeAndGet(requests.change(key, change, options));
  }

  /**
   * Sets only the expiry, by default to the bucket's TTL. It never undoes a delete or a newer
   * write. A plain value can be touched only in a last-write-wins bucket.
   *
   * @return whether the key has a value
   */
  public boolean touch(String key) {
    return touch(key, options -> {});
  }

  /** Like {@link #touch(String)}, with options. */
  public boolean touch(String key, Consumer<TouchOptions> options) {
    return dispatcher.send(requests.touch(key, options), Parser::touch);
  }

  /**
   * Touches a key, and returns its state, which has no value for an absent key. It also needs the
   * {@code read} scope.
   */
  public KeyState touchAndGet(String key) {
    return touchAndGet(key, options -> {});
  }

  /** Like {@link #touchAndGet(String)}, with options. */
  public KeyState touchAndGet(String key, Consumer<TouchOptions> options) {
    return writeAndGet(requests.touch(key, options));
  }

  /**
   * Reads a key, and replaces its siblings with the result of a function. Unless the call has a
   * TTL, the expiry is kept, and one that came from the bucket's TTL is renewed. Unless it has
   * metadata, that of the newest sibling is kept. Unless it has a content type, that sibling's is
   * kept too, but a value that is stored as JSON keeps only a JSON type, such as {@code
   * application/ld+json}. Text and bytes keep a JSON type only if they are JSON.
   *
   * <p>In a last-write-wins bucket, concurrent updates lose nothing. Elsewhere they become
   * siblings, and equal ones collapse, so count with {@link Change#increment} there. It refuses a
   * CRDT with {@link ErrorCodes#WRONG_TYPE}. After an unknown outcome it is not retryable, because
   * the function could be applied twice.
   *
   * @param merge turns zero or more siblings into a value as for {@link #put}, or into an {@link
   *     UpdateAction}; it runs again after a conflict, and in a last-write-wins bucket if the value
   *     has changed since the read
   */
  public WriteResult update(String key, Function<List<Version>, ?> merge) {
    return update(key, merge, options -> {});
  }

  /** Like {@link #update(String, Function)}, with options. */
  public WriteResult update(
      String key, Function<List<Version>, ?> merge, Consumer<UpdateOptions> options) {
    var chosen = new UpdateOptions();
    options.accept(chosen);
    KeyState basis = KeyState.of();
    int resends = 0;
    for (int round = 1; ; round++) {
      UpdateRead read = readForUpdate(key, chosen.get);
      List<Version> siblings = read.state().siblings();
      if (siblings.stream().anyMatch(version -> version.type().isPresent())) {
        throw new AtollException(
            Problem.local(
                ErrorCodes.WRONG_TYPE,
                "update() would replace a CRDT with a plain value: use change()"));
      }
      Object value = merge.apply(siblings);
      boolean isGuarded = read.isLww();
      AtollException refusal;
      // The result of one merge is sent again while the value is unchanged.
      while (true) {
        // If the value was deleted between two rounds, the write keeps the earlier context, so that
        // a session bucket refuses it.
        if (read.state().exists() || !basis.exists() || !read.isLww()) {
          basis = read.state();
        }
        try {
          return replace(key, read, basis.context(), value, chosen, isGuarded);
        } catch (AtollException e) {
          refusal = failureOfUpdate(e);
        }
        boolean isUnchecked =
            isGuarded && chosen.hasQuorum && UNCHECKED.stream().anyMatch(refusal::hasCode);
        boolean isConflict = CONFLICTS.stream().anyMatch(refusal::hasCode);
        if (refusal.outcome() == Outcome.UNKNOWN || !(isUnchecked || isConflict)) {
          throw refusal;
        }
        if (!isUnchecked && !(isGuarded && refusal.hasCode(ErrorCodes.PRECONDITION_FAILED))) {
          break;
        }
        UpdateRead next = readForUpdate(key, chosen.get);
        if (isUnchecked && next.state().etag().equals(read.state().etag())) {
          isGuarded = false;
        } else if (resends < MAX_UPDATE_RESENDS && next.content().equals(read.content())) {
          resends++;
        } else {
          break;
        }
        read = next;
      }
      if (round == MAX_UPDATE_ROUNDS) {
        throw refusal;
      }
      dispatcher.sleep(RetryBudget.backoff(round));
    }
  }

  /**
   * Lists the keys with a prefix, which may be empty, in byte order. The stream fetches pages as it
   * needs them, is not a snapshot, and need not be closed. After an exception, continue from the
   * last key with {@link ListOptions#start}.
   *
   * <p>A page is tried up to four times, each with the full timeout. It needs a read quorum for all
   * keys: with two hosts down, use {@link Quorum#ONE}, which may miss recent writes.
   */
  public Stream<String> list(String prefix) {
    return list(prefix, options -> {});
  }

  /** Like {@link #list(String)}, with options. */
  public Stream<String> list(String prefix, Consumer<ListOptions> options) {
    return new Listing<>(dispatcher, listRequest(prefix, options), "keys", Parser::key).stream();
  }

  /**
   * Lists keys with their sizes, types and times. It costs a read per key, and also needs the
   * {@code read} scope.
   */
  public Stream<KeyDetails> listDetails(String prefix) {
    return listDetails(prefix, options -> {});
  }

  /** Like {@link #listDetails(String)}, with options. */
  public Stream<KeyDetails> listDetails(String prefix, Consumer<ListOptions> options) {
    Request request = listRequest(prefix, options).parameter("details", true);
    return new Listing<>(dispatcher, request, "details", Parser::details).stream();
  }

  /**
   * Lists keys with their states. It also needs the {@code read} scope. Each key of a page costs a
   * read, so set a {@link ListOptions#pageSize page size} if you need only a few.
   */
  public Stream<KeyEntry> listValues(String prefix) {
    return listValues(prefix, options -> {});
  }

  /** Like {@link #listValues(String)}, with options. */
  public Stream<KeyEntry> listValues(String prefix, Consumer<ListOptions> options) {
    Request request = listRequest(prefix, options).parameter("values", true);
    request.isBulk = true;
    return new Listing<>(dispatcher, request, "values", parser::entry).stream();
  }

  /**
   * Yields the state of a key, and then waits for each update. It can skip or repeat a state, but
   * never misses the latest. After the first state, it logs and retries transient failures.
   *
   * <p>The iteration has no end: leave the loop, interrupt the thread, or close the client. An
   * iterator belongs to one thread, and holds a connection only while it waits.
   */
  public Iterable<KeyState> watch(String key) {
    return watch(key, options -> {});
  }

  /** Like {@link #watch(String)}, with options. */
  public Iterable<KeyState> watch(String key, Consumer<WatchOptions> options) {
    return () -> {
      Request request = requests.get(key);
      options.accept(new WatchOptions(request));
      return new Watch(dispatcher, request, parser, name());
    };
  }

  /**
   * Yields the pages of the change feed. Once it has caught up, it yields a page every second,
   * which may be empty. The bucket needs the property {@code feed_s}. The iteration ends like that
   * of a {@link #watch watch}.
   *
   * <p>Once a router has responded, it logs and retries transient failures. After {@link
   * ErrorCodes#CURSOR_EXPIRED}, start again with an empty copy and an empty cursor.
   *
   * @param cursor the cursor of the last page that you have handled, or an empty string to start
   *     with all existing keys
   */
  public Iterable<FeedPage> feed(String cursor) {
    return feed(cursor, options -> {});
  }

  /** Like {@link #feed(String)}, with options. */
  public Iterable<FeedPage> feed(String cursor, Consumer<FeedOptions> options) {
    Objects.requireNonNull(cursor, "cursor");
    return () -> {
      Request request = requests.ofBucket("feed", "/v1/feeds/").parameter("cursor", cursor);
      options.accept(new FeedOptions(request));
      return new Feed(dispatcher, request, parser, name());
    };
  }

  @Override
  public String toString() {
    return "Bucket[" + name() + "]";
  }

  private KeyState writeAndGet(Request request) {
    return dispatcher.send(request.parameter("return_body", true), parser::state);
  }

  private UpdateRead readForUpdate(String key, Consumer<GetOptions> options) {
    Request request = requests.get(key);
    options.accept(new GetOptions(request));
    return dispatcher.send(request, parser::readForUpdate);
  }

  /** If the write may have been applied, another update could apply the merge twice. */
  private static AtollException failureOfUpdate(AtollException e) {
    boolean maybeApplied = e.outcome() == Outcome.UNKNOWN;
    return new AtollException(
        e.problem().withRetryable(e.isRetryable() && !maybeApplied), maybeApplied, null);
  }

  private WriteResult replace(
      String key,
      UpdateRead found,
      String context,
      Object value,
      UpdateOptions chosen,
      boolean isGuarded) {
    KeyState read = found.state();
    if (value == UpdateAction.KEEP || (value == UpdateAction.DELETE && !read.exists())) {
      return new WriteResult(read.context(), read.etag(), read.siblings().size());
    }
    Consumer<WriteOptions<?>> write =
        isGuarded ? chosen.write.andThen(options -> options.ifMatch(read.etag())) : chosen.write;
    if (value == UpdateAction.DELETE) {
      return delete(key, options -> write.accept(options.context(context)));
    }
    return put(
        key,
        value,
        options -> {
          options.context(context);
          options.keepExpiry(found);
          if (!chosen.hasMetadata) {
            found.newest().map(Version::metadata).ifPresent(options::metadata);
          }
          found
              .newest()
              .map(Version::contentType)
              .filter(type -> Content.fits(value, type))
              .map(type -> Content.withCharsetOf(value, type))
              .ifPresent(options::contentType);
          chosen.put.andThen(write).accept(options);
        });
  }

  private Request listRequest(String prefix, Consumer<ListOptions> options) {
    Request request = requests.ofBucket("list", "/v1/kv/").parameter("prefix", prefix);
    options.accept(new ListOptions(request));
    return request;
  }
}
