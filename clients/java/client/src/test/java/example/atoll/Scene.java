package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertTrue;

import example.atoll.Contract.Step;
import java.io.BufferedInputStream;
import java.io.Closeable;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.StringJoiner;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;

/** Local servers that follow scripts in the format of retry-cases.json. */
final class Scene implements AutoCloseable {
  static final Duration PATIENCE = Duration.ofMinutes(1);

  private static final int FORGOTTEN_CONNECTIONS = 8;

  record Received(
      int server,
      long at,
      String target,
      Map<String, String> headers,
      AtomicReference<String> body) {}

  final List<Received> requests = new CopyOnWriteArrayList<>();
  final ExecutorService threads = Executors.newCachedThreadPool();
  volatile boolean isLater;
  private final List<Closeable> sockets = new CopyOnWriteArrayList<>();
  private final AtomicInteger firstRequests = new AtomicInteger();
  private volatile String forgottenFault;
  private int servers;

  static void await(BooleanSupplier condition) throws InterruptedException {
    long deadline = Time.now() + PATIENCE.toNanos();
    while (!condition.getAsBoolean()) {
      assertTrue(Time.now() < deadline, "the condition did not hold in time");
      Thread.sleep(20);
    }
  }

  /** Starts a server for each script, and returns their URLs. */
  List<String> start(List<?> scripts) throws IOException {
    List<String> urls = new ArrayList<>();
    for (Object script : scripts) {
      int server = servers++;
      int port = script.equals("refuse") ? bindOnly() : listen(server, script);
      urls.add((script.equals("not_tls") ? "https" : "http") + "://127.0.0.1:" + port);
    }
    return urls;
  }

  /** Leaves the client with idle connections, on which the next request gets the fault. */
  void openAndForgetConnections(AtollClient client, String fault) throws Exception {
    forgottenFault = fault;
    Callable<KeyState> read = () -> client.bucket("b").get("k", o -> o.timeout(PATIENCE));
    for (var result : threads.invokeAll(Collections.nCopies(FORGOTTEN_CONNECTIONS, read))) {
      assertTrue(result.get().exists());
    }
  }

  int count(int server) {
    return (int) requests.stream().filter(request -> request.server == server).count();
  }

  /** Returns a header of each request that has it. */
  List<String> headers(String name) {
    return requests.stream()
        .map(request -> request.headers.get(name))
        .filter(Objects::nonNull)
        .toList();
  }

  private int bindOnly() throws IOException {
    var socket = new Socket();
    sockets.add(socket);
    socket.bind(new InetSocketAddress("127.0.0.1", 0));
    return socket.getLocalPort();
  }

  private int listen(int server, Object script) throws IOException {
    var listener = new ServerSocket(0, 256, InetAddress.getByName("127.0.0.1"));
    sockets.add(listener);
    threads.submit(() -> {
      while (true) {
        Socket socket = listener.accept();
        threads.submit(() -> serve(socket, server, script));
      }
    });
    return listener.getLocalPort();
  }

  private Void serve(Socket socket, int server, Object script) throws Exception {
    try (socket) {
      if (script instanceof List<?> steps) {
        follow(socket, server, steps);
      } else {
        respond(socket, Contract.step(Map.of("status", 400)));
      }
    }
    return null;
  }

  private void follow(Socket socket, int server, List<?> steps) throws Exception {
    var input = new BufferedInputStream(socket.getInputStream());
    Received request = readHead(input, server);
    if (forgottenFault != null && firstRequests.incrementAndGet() <= FORGOTTEN_CONNECTIONS) {
      await(() -> firstRequests.get() >= FORGOTTEN_CONNECTIONS);
      write(socket, Contract.step("value"), "keep-alive");
      readHead(input, server);
      Thread.sleep("hang".equals(forgottenFault) ? Long.MAX_VALUE : 0);
      return;
    }
    Step step = choose(request, steps);
    if (!step.early()) {
      int length = Integer.parseInt(request.headers.getOrDefault("content-length", "0"));
      request.body.set(new String(input.readNBytes(length), UTF_8));
    }
    await(() -> requests.size() >= step.afterRequests());
    Thread.sleep("hang".equals(step.fault()) ? Long.MAX_VALUE : step.delayMs());
    if (!"reset".equals(step.fault())) {
      respond(socket, step);
    }
  }

  private synchronized Step choose(Received request, List<?> steps) throws IOException {
    boolean isProbe = Set.of("/v1/ping", "/v1/cluster/health").contains(request.target);
    int position = steps.size() - 1;
    if (!isProbe) {
      position = Math.min(position, count(request.server));
      requests.add(request);
    }
    Step step = Contract.step(steps.get(position));
    if (isLater && step.later() != null) {
      step = Contract.step(step.later());
    }
    if (step.refuses() != null
        && step.refuses().contains(request.headers.get("x-atoll-require-serving"))) {
      return Contract.step("not_serving");
    }
    if (isProbe && !step.down()) {
      String body = step.health() == null ? "" : Contract.MAPPER.writeValueAsString(step.health());
      return Contract.step(Map.of("status", 200, "body", body));
    }
    return step;
  }

  private static Received readHead(InputStream input, int server) throws IOException {
    String target = readLine(input).split(" ")[1];
    Map<String, String> headers = new HashMap<>();
    for (String line = readLine(input); !line.isEmpty(); line = readLine(input)) {
      String[] parts = line.split(":", 2);
      headers.put(parts[0].toLowerCase(Locale.ROOT), parts[1].strip());
    }
    return new Received(server, Time.now(), target, headers, new AtomicReference<>(""));
  }

  private static String readLine(InputStream input) throws IOException {
    var line = new StringBuilder();
    for (int next = input.read(); next != '\n'; next = input.read()) {
      if (next < 0) {
        throw new EOFException();
      }
      line.append((char) next);
    }
    return line.toString().strip();
  }

  private static void respond(Socket socket, Step step) throws IOException {
    write(socket, step, "close");
    socket.shutdownOutput();
    socket.getInputStream().transferTo(OutputStream.nullOutputStream());
  }

  private static void write(Socket socket, Step step, String connection) throws IOException {
    var head = new StringJoiner("\r\n", "", "\r\n\r\n");
    head.add("HTTP/1.1 " + step.status() + " Scripted").add("Connection: " + connection);
    if (step.headers() != null) {
      step.headers().forEach((name, value) -> head.add(name + ": " + value));
    }
    String body = Objects.requireNonNullElse(step.body(), "");
    if (step.lines() != null) {
      body = step.lines().stream().map(line -> line + "\n").collect(Collectors.joining());
    } else if (step.problem() != null) {
      head.add("Content-Type: application/problem+json");
      body = Contract.MAPPER.writeValueAsString(step.problem());
    }
    int missing = "truncate".equals(step.fault()) ? 10 : 0;
    head.add("Content-Length: " + (body.getBytes(UTF_8).length + missing));
    socket.getOutputStream().write((head + body).getBytes(UTF_8));
  }

  @Override
  public void close() throws IOException {
    threads.shutdownNow();
    for (Closeable socket : sockets) {
      socket.close();
    }
  }
}
