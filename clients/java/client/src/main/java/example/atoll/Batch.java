package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.ByteArrayOutputStream;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.Consumer;
import java.util.stream.IntStream;

/** Sends operations in few requests, and resends those that fail with a retryable error. */
final class Batch {
  // Routers accept no larger request.
  private static final int MAX_LINES = 1000;
  private static final int MAX_BYTES = 16 << 20;

  /** A router runs only some lines at once, so a request gets a multiple of a call's timeout. */
  private static final int TIMEOUT_FACTOR = 10;

  private final Dispatcher dispatcher;
  private final Json json;
  private final Request request;
  private final long timeout;
  private final String name;

  Batch(Dispatcher dispatcher, Json json, long callTimeout, Consumer<BatchOptions> options) {
    this.dispatcher = dispatcher;
    this.json = json;
    request =
        new Request(
            "batch",
            "",
            "POST",
            "/v1/batch",
            Math.min(callTimeout * TIMEOUT_FACTOR, Limits.MAX_TIMEOUT));
    request.header(Headers.CONTENT_TYPE, "application/x-ndjson");
    request.isBulk = true;
    options.accept(new BatchOptions(request));
    timeout = request.timeout;
    // The lines carry the idempotency keys.
    String chosen = request.headers.remove(Headers.IDEMPOTENCY_KEY);
    name = chosen == null ? UUID.randomUUID().toString() : chosen;
  }

  List<OperationResult> run(List<Operation> operations) {
    List<BatchLine> lines = linesOf(operations);
    List<String> buckets = operations.stream().map(Operation::bucket).distinct().toList();
    String bucket = buckets.size() == 1 ? buckets.get(0) : "";
    return dispatcher.tracing().run(request.operation, bucket, span -> completeAll(span, lines));
  }

  private List<OperationResult> completeAll(CallSpan span, List<BatchLine> lines) {
    span.noteBatchSize(lines.size());
    int sent = 0;
    AtollException cause = null;
    try {
      while (sent < lines.size()) {
        List<BatchLine> part = firstRequest(lines.subList(sent, lines.size()));
        sent += part.size();
        complete(span, part);
      }
    } catch (AtollException e) {
      cause = e;
      Problem notSent =
          Problem.local(
              ErrorCodes.NOT_SENT, "an earlier request of the batch failed with " + e.code());
      lines.subList(sent, lines.size()).forEach(line -> line.fail(notSent, false));
    }
    List<OperationResult> results = lines.stream().map(BatchLine::result).toList();
    if (results.stream().anyMatch(OperationResult.Failed.class::isInstance)) {
      boolean maybeApplied = lines.stream().anyMatch(BatchLine::maybeApplied);
      String key = lines.stream().anyMatch(BatchLine::isWrite) ? name : null;
      throw new BatchException(results, maybeApplied, cause, key);
    }
    return results;
  }

  private List<BatchLine> linesOf(List<Operation> operations) {
    List<BatchLine> lines = new ArrayList<>();
    Map<List<String>, Integer> positions = new HashMap<>();
    for (Operation operation : operations) {
      Integer earlier = positions.put(List.of(operation.bucket(), operation.key()), lines.size());
      if (earlier != null) {
        throw new IllegalArgumentException(
            "operations " + earlier + " and " + lines.size() + " have the same bucket and key");
      }
      lines.add(new BatchLine(operation, json, name + "-" + lines.size(), request.isNamed));
    }
    return lines;
  }

  private static List<BatchLine> firstRequest(List<BatchLine> lines) {
    long size = 0;
    for (int i = 0; i < lines.size(); i++) {
      size += lines.get(i).encoded.length + 1;
      if (i == MAX_LINES || (i > 0 && size > MAX_BYTES)) {
        return lines.subList(0, i);
      }
    }
    return lines;
  }

  /** Gives each line a result. It throws if a whole request fails. */
  private void complete(CallSpan span, List<BatchLine> lines) {
    long deadline = Time.now() + timeout;
    List<BatchLine> pending = lines;
    request.timeout = timeout;
    for (int round = 1; request.timeout > 0; round++) {
      send(span, pending);
      pending =
          pending.stream()
              .filter(line -> line.problem().filter(Problem::isRetryable).isPresent())
              .toList();
      long pause = pauseFor(pending, deadline) + RetryBudget.backoff(round - 1);
      if (pending.isEmpty() || round == Limits.MAX_ROUNDS || pause >= Time.until(deadline)) {
        return;
      }
      dispatcher.sleep(pause);
      request.timeout = Time.until(deadline);
    }
  }

  private long pauseFor(List<BatchLine> failed, long deadline) {
    long pause = 0;
    for (BatchLine line : failed) {
      Problem problem = line.problem().orElseThrow();
      pause = Math.max(pause, problem.retryAfter());
      if (problem.mayBeOutage() && dispatcher.regions().target().requiresServing()) {
        // The rounds last until the routers would have noticed an outage.
        long share = Limits.OUTAGE_NOTICE_TIME / (Limits.MAX_ROUNDS - 1);
        pause = Math.max(pause, Math.min(share, Time.until(deadline) / 2));
      }
    }
    return pause;
  }

  private void send(CallSpan span, List<BatchLine> lines) {
    var body = new ByteArrayOutputStream();
    for (BatchLine line : lines) {
      body.writeBytes(line.encoded);
      body.write('\n');
    }
    request.body = body.toByteArray();
    request.isWrite = lines.stream().anyMatch(BatchLine::isWrite);
    request.isRepeated = lines.stream().anyMatch(BatchLine::isRepeated);
    var call = new Call<>(dispatcher, span, request, response -> parse(lines, response));
    try {
      Iterator<OperationResult> results = call.execute().iterator();
      lines.forEach(line -> line.finish(results.next(), call.maybeApplied()));
    } catch (AtollException e) {
      lines.forEach(line -> line.fail(e.problem(), call.maybeApplied()));
      throw e;
    }
  }

  private List<OperationResult> parse(List<BatchLine> lines, Response response) {
    List<JsonNode> entries =
        new String(response.body(), UTF_8)
            .lines()
            .map(text -> Json.tree(text.getBytes(UTF_8)))
            .toList();
    Parser.expect(entries.size() == lines.size());
    var parser = new Parser(json);
    return IntStream.range(0, lines.size())
        .mapToObj(i -> lines.get(i).parse(entries.get(i), parser))
        .toList();
  }
}
