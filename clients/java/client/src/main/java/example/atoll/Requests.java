package example.atoll;

import java.util.UUID;
import java.util.function.Consumer;

/** Makes the requests for the keys of a bucket, both for single calls and for batches. */
record Requests(String bucket, long timeout, Json json) {
  Requests {
    Arguments.check(!bucket.isEmpty(), "the bucket's name is empty");
  }

  Request ofBucket(String operation, String route) {
    return new Request(operation, bucket, "GET", route + Keys.escape(bucket), timeout);
  }

  Request get(String key) {
    Request request = ofKey("get", "GET", key);
    request.mayBeAbsent = true;
    return request;
  }

  Request put(String key, Object value, Consumer<PutOptions> options) {
    Content content = Content.of(value, json);
    Request request = write("put", "PUT", key);
    request.body = content.bytes();
    request.header(Headers.CONTENT_TYPE, content.type());
    options.accept(new PutOptions(request));
    return withOneExpiry(request);
  }

  /** A router refuses to get both a TTL and an exact expiry, so the TTL wins here. */
  private static Request withOneExpiry(Request request) {
    if (request.query.containsKey("ttl_s")) {
      request.query.remove("expiry");
    }
    return request;
  }

  Request delete(String key, Consumer<DeleteOptions> options) {
    Request request = write("delete", "DELETE", key);
    options.accept(new DeleteOptions(request));
    request.checkRemoval();
    return request;
  }

  Request change(String key, Change change, Consumer<ChangeOptions> options) {
    Request request = write("change", "POST", key);
    options.accept(new ChangeOptions(request));
    // A change looks for an earlier call anyway. A counter remembers only a few retries, which
    // first attempts must not displace.
    request.isRepeated = false;
    if (change.removes()) {
      request.checkRemoval();
    }
    if (change.assigns()) {
      request.protectAssignment();
    }
    request.body = Json.PROTOCOL.encode(change.document(json));
    request.header(Headers.CONTENT_TYPE, "application/json");
    return request;
  }

  Request touch(String key, Consumer<TouchOptions> options) {
    Request request = write("touch", "PATCH", key);
    request.mayBeAbsent = true;
    options.accept(new TouchOptions(request));
    return withOneExpiry(request);
  }

  private Request write(String operation, String method, String key) {
    Request request = ofKey(operation, method, key);
    request.isWrite = true;
    request.header(Headers.IDEMPOTENCY_KEY, UUID.randomUUID().toString());
    return request;
  }

  private Request ofKey(String operation, String method, String key) {
    Arguments.check(!key.isEmpty(), "the key is empty");
    String path = "/v1/kv/" + Keys.escape(bucket) + "/" + Keys.escape(key);
    return new Request(operation, bucket, method, path, timeout);
  }
}
