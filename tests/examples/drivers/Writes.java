// The Java client's driver for test_writes.py, which describes the requests. tests/examples/java.py adds the imports.

class Writes {
  static final Map<String, Change> CHANGES =
      Map.of(
          "increment", Change.update("count", Change.increment(1)),
          "set", Change.update("count", Change.assign(5)),
          "remove", Change.update("tags", Change.remove("theirs")),
          "drop", Change.drop("count"));
  static final Map<String, Consumer<UpdateOptions>> UPDATE_OPTIONS =
      Map.of(
          "meta", o -> o.metadata(Map.of("editor", "me")),
          "no_meta", o -> o.metadata(Map.of()),
          "type", o -> o.contentType("text/csv"),
          "one", o -> o.readQuorum(Quorum.ONE).writeQuorum(Quorum.ONE).primaryReadQuorum(Quorum.ONE).primaryWriteQuorum(Quorum.ONE));

  final AtollClient client = AtollClient.builder().endpoints(System.getenv("ATOLL_ENDPOINT")).timeout(Duration.ofMinutes(1)).build();
  KeyState read;
  AtollException lastError;

  void writeWithContext(Bucket bucket, String key, String action) {
    switch (action) {
      case "put" -> bucket.put(key, "mine", o -> o.context(read.context()));
      case "delete" -> bucket.delete(key, o -> o.context(read.context()));
      default -> bucket.change(key, CHANGES.get(action), o -> o.context(read.context()));
    }
  }

  void writeWithEtag(Bucket bucket, String key, String action) {
    switch (action) {
      case "put" -> bucket.put(key, "mine", o -> o.ifMatch(read.etag()));
      case "delete" -> bucket.delete(key, o -> o.ifMatch(read.etag()));
      case "touch" -> bucket.touch(key, o -> o.ifMatch(read.etag()).ttl(Duration.ofMinutes(1)));
      default -> bucket.change(key, CHANGES.get(action), o -> o.ifMatch(read.etag()));
    }
  }

  static Object merge(List<Version> siblings, String result) {
    List<String> texts = new ArrayList<>(siblings.stream().map(Version::text).sorted().toList());
    texts.add("mine");
    String text = String.join("+", texts);
    return switch (result) {
      case "text" -> text;
      case "bytes" -> text.getBytes(StandardCharsets.UTF_8);
      case "json" -> Map.of("text", text);
      default -> texts.contains("theirs") ? UpdateAction.KEEP : UpdateAction.DELETE;
    };
  }

  void store(Bucket bucket, String key, String call, Map<String, Double> value) {
    switch (call) {
      case "put" -> bucket.put(key, value);
      case "update" -> bucket.update(key, siblings -> value);
      case "set" -> bucket.change(key, Change.assign(value));
      case "batch_put" -> batch(Operation.put(bucket.name(), key, value));
      default -> batch(Operation.change(bucket.name(), key, Change.assign(value)));
    }
  }

  void batch(Operation... operations) {
    client.batch(List.of(operations));
  }

  void run(String[] words) {
    String name = words[1];
    String key = words[2];
    String last = words[words.length - 1];
    Bucket bucket = client.bucket(name);
    switch (words[0]) {
      case "read" -> read = bucket.get(key);
      case "write" -> {
        if (last.equals("context")) {
          writeWithContext(bucket, key, words[3]);
        } else {
          writeWithEtag(bucket, key, words[3]);
        }
      }
      case "batch_write" ->
          batch(
              last.equals("delete")
                  ? Operation.delete(name, key, o -> o.context(read.context()))
                  : Operation.change(name, key, CHANGES.get(last), o -> o.context(read.context())));
      case "update" -> bucket.update(key, siblings -> merge(siblings, words[3]), UPDATE_OPTIONS.getOrDefault(last, o -> {}));
      case "batch" -> {
        var operations = List.of(Operation.change(name, key, Change.increment(1)), Operation.change(name, words[3], Change.increment(1)));
        if (last.equals("again")) {
          client.batch(operations, o -> o.idempotencyKey(lastError.idempotencyKey().orElseThrow()));
        } else {
          client.batch(operations);
        }
      }
      case "store" -> store(bucket, key, words[3], Map.of("total", Double.valueOf(last)));
      default -> throw new IllegalStateException("unknown request " + words[0]);
    }
  }

  public static void main(String[] args) throws java.io.IOException {
    var input = new java.io.BufferedReader(new java.io.InputStreamReader(System.in, StandardCharsets.UTF_8));
    var driver = new Writes();
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      try {
        driver.run(line.split("\t"));
        System.out.println("ok");
      } catch (AtollException e) {
        driver.lastError = e;
        System.out.println(e.code());
      } catch (IllegalArgumentException e) {
        System.out.println("refused");
      }
    }
  }
}
