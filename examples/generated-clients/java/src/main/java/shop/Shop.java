package shop;

import com.google.gson.Gson;
import com.google.gson.reflect.TypeToken;
import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.openapitools.client.ApiResponse;
import org.openapitools.client.model.Change;
import org.openapitools.client.model.CounterChange;
import org.openapitools.client.model.FieldChange;
import org.openapitools.client.model.MapChange;

/** Keeps carts and sessions. The id of a write is its idempotency key. */
record Shop(Routers routers) {
  private static final Gson GSON = new Gson();
  private static final TypeToken<Map<String, Long>> ITEMS = new TypeToken<>() {};

  /** The quantity of each item, and the context of the read. */
  record Cart(Map<String, Long> items, String context) {}

  /** Adds an item, and returns the new cart. */
  Cart add(String id, String user, String item, long quantity) throws Failure {
    var field = new FieldChange(new CounterChange().increment(quantity));
    var change = new Change(new MapChange().putUpdateItem(item, field));
    var response = routers.write(a -> a.api().changeObject("carts", user, change)
        .returnBody(true)
        .idempotencyKey(id).xAtollRepeated(a.repeated()).xAtollTimeoutMs(a.timeoutMs())
        .executeWithHttpInfo());
    return cartOf(GSON.toJson(response.getData()), response);
  }

  /** Removes as many of an item as the cart has shown. Those added since then stay. */
  void remove(String id, String user, String item, Cart shown) throws Failure {
    if (shown.items().containsKey(item)) {
      var change = new Change(new MapChange().addDropItem(item));
      routers.write(a -> a.api().changeObject("carts", user, change)
          .xAtollContext(shown.context())
          .idempotencyKey(id).xAtollRepeated(a.repeated()).xAtollTimeoutMs(a.timeoutMs())
          .executeWithHttpInfo());
    }
  }

  /** Reads a cart. An absent one is empty. */
  Cart cart(String user) throws Failure {
    var response = get("carts", user);
    return cartOf(response.getData() == null ? "null" : new String(response.getData(), StandardCharsets.UTF_8), response);
  }

  /** Starts a session that lasts half an hour. */
  void login(String id, String session, byte[] data) throws Failure {
    routers.write(a -> a.api().putObject("sessions", session, data)
        .ttlS(1800L)
        .idempotencyKey(id).xAtollRepeated(a.repeated()).xAtollTimeoutMs(a.timeoutMs())
        .executeWithHttpInfo());
  }

  /** Returns the data of a session, or null if it has ended. */
  byte[] session(String session) throws Failure {
    return get("sessions", session).getData();
  }

  /** Lets a session last for another hour. Returns the data, or null if the session has ended. */
  byte[] renew(String id, String session) throws Failure {
    try {
      return routers.write(a -> a.api().touchObject("sessions", session)
          .ttlS(3600L).returnBody(true)
          .idempotencyKey(id).xAtollRepeated(a.repeated()).xAtollTimeoutMs(a.timeoutMs())
          .executeWithHttpInfo()).getData();
    } catch (Failure failure) {
      return absent(failure).getData();
    }
  }

  /** Ends a session. */
  void logout(String id, String session) throws Failure {
    routers.write(a -> a.api().deleteObject("sessions", session)
        .idempotencyKey(id).xAtollRepeated(a.repeated()).xAtollTimeoutMs(a.timeoutMs())
        .executeWithHttpInfo());
  }

  /** Lists the users who have a cart, and whose name starts with a prefix. */
  List<String> users(String prefix) throws Failure {
    var users = new ArrayList<String>();
    for (String next = ""; next != null; ) {
      String cursor = next;
      var page = routers.read(a -> a.api().listKeys("carts").prefix(prefix).cursor(cursor).xAtollTimeoutMs(a.timeoutMs()).executeWithHttpInfo()).getData();
      // Keys are encoded as in a path, where a plus is not a space.
      page.getKeys().forEach(key -> users.add(URLDecoder.decode(key.replace("+", "%2B"), StandardCharsets.UTF_8)));
      next = page.getCursor();
    }
    return users;
  }

  private ApiResponse<byte[]> get(String bucket, String key) throws Failure {
    try {
      return routers.read(a -> a.api().getObject(bucket, key).xAtollTimeoutMs(a.timeoutMs()).executeWithHttpInfo());
    } catch (Failure failure) {
      return absent(failure);
    }
  }

  /** Turns not_found into an empty response. Any other 404 stays an error. */
  private static ApiResponse<byte[]> absent(Failure failure) throws Failure {
    if (!failure.code.equals("not_found")) {
      throw failure;
    }
    return new ApiResponse<>(404, Map.of());
  }

  private static Cart cartOf(String json, ApiResponse<?> response) {
    Map<String, Long> items = GSON.fromJson(json, ITEMS);
    return new Cart(items == null ? Map.of() : items, Routers.header(response.getHeaders(), "x-atoll-context"));
  }
}
