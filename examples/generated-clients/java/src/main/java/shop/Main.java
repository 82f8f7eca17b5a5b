package shop;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import java.util.UUID;

/** Fills a cart, checks it out and uses a session, with a client generated from /openapi.json. */
public final class Main {
  private Main() {}

  /** Usage: echo KEY | java shop.Main ENDPOINT... */
  public static void main(String[] endpoints) throws Failure, GeneralSecurityException, IOException {
    if (endpoints.length == 0) {
      throw new IllegalArgumentException("usage: echo KEY | java shop.Main ENDPOINT...");
    }
    String key = new String(System.in.readAllBytes(), StandardCharsets.UTF_8).replaceFirst("\n$", "");
    var http = Credentials.httpClient(System.getenv("ATOLL_CA_FILE"), System.getenv("ATOLL_API_KEY"));
    Shop shop = new Shop(new Routers(http, Duration.ofMinutes(1), List.of(endpoints)));
    show("added", shop.add(id(), key, "book", 2));
    show("added", shop.add(id(), key, "pen", 3));
    Shop.Cart shown = shop.cart(key);
    show("added in another tab", shop.add(id(), key, "pen", 1));
    shop.remove(id(), key, "pen", shown);
    Shop.Cart confirmed = shop.cart(key);
    show("removed", confirmed);
    System.out.println("ordered from an old page: " + shop.checkout(key, Shop.orderId(key, shown)));
    System.out.println("ordered: " + shop.checkout(key, Shop.orderId(key, confirmed)));
    System.out.println("clicked again: " + shop.checkout(key, Shop.orderId(key, confirmed)));
    System.out.println("listed: " + shop.users(key).contains(key));

    shop.login(id(), key, new byte[] {(byte) 0xff, 0, '"'});
    show("logged in", shop.session(key));
    show("renewed", shop.renew(id(), key));
    shop.logout(id(), key);
    show("logged out", shop.session(key));
    show("renewed", shop.renew(id(), key));
  }

  private static String id() {
    return UUID.randomUUID().toString();
  }

  private static void show(String step, Shop.Cart cart) {
    var lines = cart.lines();
    System.out.printf("%s: %d books, %d pens%n", step, lines.getOrDefault("book", 0L), lines.getOrDefault("pen", 0L));
  }

  private static void show(String step, byte[] data) {
    System.out.printf("%s: [%s]%n", step, data == null ? "" : HexFormat.of().formatHex(data));
  }
}
