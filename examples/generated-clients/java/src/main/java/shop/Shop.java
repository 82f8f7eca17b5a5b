package shop;

import com.google.gson.Gson;
import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import org.openapitools.client.ApiResponse;
import org.openapitools.client.model.Change;
import org.openapitools.client.model.CounterChange;
import org.openapitools.client.model.FieldChange;
import org.openapitools.client.model.MapChange;
import org.openapitools.client.model.SetChange;

/** Keeps sessions, and the carts of docs/carts.md. The id of a write is its idempotency key. */
record Shop(Routers routers) {
  private static final Gson GSON = new Gson();

  /** A failed condition may only mean a double click, which the next read shows. */
  private static final int CHECKOUT_ROUNDS = 3;

  /** The quantity of each line and the ordered items, with the context and the unquoted ETag of the read. */
  record Cart(Map<String, Long> lines, List<String> orders, String context, String etag) {
    Cart {
      lines = Objects.requireNonNullElse(lines, Map.of());
      orders = Objects.requireNonNullElse(orders, List.of());
    }
  }

  /** Adds an item, and returns the new cart. */
  Cart add(String id, String user, String item, long quantity) throws Failure {
    var lines = new MapChange().putUpdateItem(item, new FieldChange(new CounterChange().increment(quantity)));
    var change = new Change(new MapChange().putUpdateItem("lines", new FieldChange(lines)));
    var response = routers.write(a -> a.api().changeObject("carts", user, change)
        .returnBody(true)
        .idempotencyKey(id).xAtollRepeated(a.repeated()).xAtollTimeoutMs(a.timeoutMs())
        .executeWithHttpInfo());
    return cartOf(GSON.toJson(response.getData()), response);
  }

  /** Removes as many of an item as the cart has shown. Those added since then stay. */
  void remove(String id, String user, String item, Cart shown) throws Failure {
    if (shown.lines().containsKey(item)) {
      var change = new Change(new MapChange().putUpdateItem("lines", new FieldChange(new MapChange().addDropItem(item))));
      routers.write(a -> a.api().changeObject("carts", user, change)
          .xAtollContext(shown.context())
          .idempotencyKey(id).xAtollRepeated(a.repeated()).xAtollTimeoutMs(a.timeoutMs())
          .executeWithHttpInfo());
    }
  }

  /** Returns the ID for the checkout form. ETags repeat across keys, so it is a hash of the cart's key and its ETag. */
  static String orderId(String user, Cart shown) {
    try {
      byte[] hash = MessageDigest.getInstance("SHA-256").digest((user + " " + shown.etag()).getBytes(StandardCharsets.UTF_8));
      return HexFormat.of().formatHex(hash, 0, 16);
    } catch (NoSuchAlgorithmException missing) {
      throw new IllegalStateException("every Java platform has SHA-256", missing);
    }
  }

  /**
   * Orders the cart that the customer saw, and returns the items, or none if the cart has changed.
   * After a failure or a double click, call it again with the same order ID.
   */
  List<String> checkout(String user, String orderId) throws Failure {
    for (int round = 1; ; round++) {
      Cart cart = cart(user);
      var ordered = cart.orders().stream().map(member -> member.split(" ", 2)).filter(parts -> parts[0].equals(orderId)).map(parts -> parts[1]).toList();
      if (!ordered.isEmpty() || !orderId(user, cart).equals(orderId) || cart.lines().isEmpty()) {
        return ordered;
      }
      try {
        return moveToOrder(user, cart, orderId);
      } catch (Failure failure) {
        if (!failure.code.equals("precondition_failed") || round == CHECKOUT_ROUNDS) {
          throw failure;
        }
      }
    }
  }

  private List<String> moveToOrder(String user, Cart cart, String orderId) throws Failure {
    var items = cart.lines().entrySet().stream().map(line -> line.getValue() + " " + line.getKey()).sorted().toList();
    var change = new Change(new MapChange()
        .putUpdateItem("lines", new FieldChange(new MapChange().drop(List.copyOf(cart.lines().keySet()))))
        .putUpdateItem("orders", new FieldChange(new SetChange().add(items.stream().map(item -> orderId + " " + item).toList()))));
    String id = UUID.randomUUID().toString();
    routers.write(a -> a.api().changeObject("carts", user, change)
        .xAtollContext(cart.context()).ifMatch('"' + cart.etag() + '"')
        .idempotencyKey(id).xAtollRepeated(a.repeated()).xAtollTimeoutMs(a.timeoutMs())
        .executeWithHttpInfo());
    return items;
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
    Cart value = GSON.fromJson(json.equals("null") ? "{}" : json, Cart.class);
    String etag = Routers.header(response.getHeaders(), "etag").replaceAll("^W/|\"", "");
    return new Cart(value.lines(), value.orders(), Routers.header(response.getHeaders(), "x-atoll-context"), etag);
  }
}
