package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.InputStream;
import java.io.Reader;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.function.Consumer;

/** Makes the requests for the keys of a bucket, both for single calls and for batches. */
record Requests(String bucket, long timeout, Json json) {
  /** The JSON of these types is not their content, so storing one is a mistake. */
  private static final List<Class<?>> NOT_VALUES =
      List.of(
          InputStream.class,
          Reader.class,
          ByteBuffer.class,
          Path.class,
          Optional.class,
          UpdateAction.class);

  Requests {
    Arguments.check(!bucket.isEmpty(), "the bucket's name is empty");
  }

  Request ofBucket(String route) {
    return new Request("GET", route + Keys.escape(bucket), timeout);
  }

  Request get(String key) {
    Request request = ofKey("GET", key);
    request.mayBeAbsent = true;
    return request;
  }

  Request put(String key, Object value, Consumer<PutOptions> options) {
    Objects.requireNonNull(value, "value");
    Arguments.check(
        NOT_VALUES.stream().noneMatch(type -> type.isInstance(value)),
        value.getClass().getName() + " is not a value: pass its content");
    Request request = write("PUT", key);
    if (value instanceof byte[] bytes) {
      // An abandoned attempt may read the body after the call has returned.
      request.body = bytes.clone();
      request.header(Headers.CONTENT_TYPE, "application/octet-stream");
    } else if (value instanceof String text) {
      request.body = Arguments.unicode(text).getBytes(UTF_8);
      request.header(Headers.CONTENT_TYPE, "text/plain; charset=utf-8");
    } else {
      request.body = json.encode(value);
      request.header(Headers.CONTENT_TYPE, "application/json");
    }
    options.accept(new PutOptions(request));
    return request;
  }

  Request delete(String key, Consumer<DeleteOptions> options) {
    Request request = write("DELETE", key);
    options.accept(new DeleteOptions(request));
    request.checkRemoval();
    return request;
  }

  Request change(String key, Change change, Consumer<ChangeOptions> options) {
    Request request = write("POST", key);
    options.accept(new ChangeOptions(request));
    // A change looks for an earlier call anyway. A counter remembers only a few retries, which
    // first attempts must not displace.
    request.isRepeated = false;
    if (change.removes()) {
      request.checkRemoval();
    }
    request.body = Json.DEFAULT.encode(change.document(json));
    request.header(Headers.CONTENT_TYPE, "application/json");
    return request;
  }

  Request touch(String key, Consumer<TouchOptions> options) {
    Request request = write("PATCH", key);
    request.mayBeAbsent = true;
    options.accept(new TouchOptions(request));
    return request;
  }

  private Request write(String method, String key) {
    Request request = ofKey(method, key);
    request.isWrite = true;
    request.header(Headers.IDEMPOTENCY_KEY, UUID.randomUUID().toString());
    return request;
  }

  private Request ofKey(String method, String key) {
    Arguments.check(!key.isEmpty(), "the key is empty");
    return new Request(method, "/v1/kv/" + Keys.escape(bucket) + "/" + Keys.escape(key), timeout);
  }
}
