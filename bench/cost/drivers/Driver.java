import example.atoll.AtollClient;
import example.atoll.KeyState;
import example.atoll.Operation;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.Scanner;
import java.util.stream.IntStream;

/** The Java client for `just cost clients`. clients.py describes the commands. */
final class Driver {
  private static final int KEYS = 1000;
  private static final String VALUE = "x".repeat(1024);

  private Driver() {}

  public static void main(String[] args) throws IOException {
    String url = args[0];
    try (var client = AtollClient.builder().endpoints(url).timeout(Duration.ofMinutes(1)).build();
        var commands = new Scanner(System.in)) {
      while (commands.hasNext()) {
        String name = commands.next();
        int count = commands.nextInt();
        long total = 0;
        for (int i = 0; i < count; i++) {
          total += operate(client, url, name, "key" + i % KEYS);
        }
        System.out.println(total);
      }
    }
  }

  private static int operate(AtollClient client, String url, String name, String key)
      throws IOException {
    return switch (name) {
      case "bare" -> {
        try (InputStream body = URI.create(url + "/v1/kv/text/" + key).toURL().openStream()) {
          yield body.readAllBytes().length;
        }
      }
      case "get" -> client.bucket("text").get(key).bytes().orElseThrow().length;
      case "save" -> {
        client.bucket("sessions").put(key, VALUE);
        yield VALUE.length();
      }
      default -> readAll(client, name);
    };
  }

  private static int readAll(AtollClient client, String bucket) {
    List<Operation> gets =
        IntStream.range(0, KEYS).mapToObj(i -> Operation.get(bucket, "key" + i)).toList();
    var last = (KeyState) client.batch(gets).get(KEYS - 1);
    return last.bytes().orElseThrow().length;
  }
}
