package example.atoll;

import com.fasterxml.jackson.databind.JsonNode;
import example.atoll.Operation.Kind;
import java.util.LinkedHashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;

/** An operation in progress. It has the same idempotency key in all rounds. */
final class BatchLine {
  final byte[] encoded;
  private final Kind kind;
  private final Request request;
  private OperationResult result;
  private boolean maybeApplied;

  BatchLine(Operation operation, Json json, String defaultKey, boolean isBatchNamed) {
    kind = operation.kind;
    request = operation.request.apply(new Requests(operation.bucket(), 0, json));
    Arguments.check(
        request.timeout == 0
            && Set.of("ttl_s", "expiry").containsAll(request.query.keySet())
            && !request.headers.containsKey(Headers.IF_MATCH)
            && !request.headers.containsKey(Headers.IF_NONE_MATCH),
        "an operation of a batch takes no condition, conversion, quorum, durability or timeout;"
            + " an assignment after a read that found nothing needs a condition");
    if (request.isWrite && !request.isNamed) {
      request.header(Headers.IDEMPOTENCY_KEY, defaultKey);
      request.isRepeated = isBatchNamed && kind != Kind.CHANGE;
    }
    encoded = Json.PROTOCOL.encode(document(operation));
  }

  private Map<String, Object> document(Operation operation) {
    Map<String, Object> document = new LinkedHashMap<>();
    document.put("op", kind.name().toLowerCase(Locale.ROOT));
    document.put("bucket", operation.bucket());
    document.put("key", Keys.escape(operation.key()));
    document.put("idempotency_key", request.idempotencyKey());
    document.put("context", request.headers.get(Headers.CONTEXT));
    if (request.query.containsKey("ttl_s")) {
      document.put("ttl_s", Long.valueOf(request.query.get("ttl_s")));
    }
    document.put("expiry", request.query.get("expiry"));
    if (kind == Kind.PUT) {
      document.put("value_base64", request.body);
      document.put("content_type", request.headers.get(Headers.CONTENT_TYPE));
      document.put("meta", Headers.metadata(request.headers));
    } else if (kind == Kind.CHANGE) {
      document.put("change", Json.embed(request.body));
    }
    document.values().removeIf(Objects::isNull);
    return document;
  }

  OperationResult parse(JsonNode entry, Parser parser) {
    int status = entry.path("status").asInt();
    String code = Parser.text(entry, "code");
    String context = Parser.text(entry, "context");
    Parser.expect(status >= 200 && (status <= 300 || !code.isEmpty()));
    boolean isAbsent = request.mayBeAbsent && code.equals(ErrorCodes.NOT_FOUND);
    if (status > 300 && !isAbsent) {
      return new OperationResult.Failed(
          new AtollException(Problem.parse(entry, status, context, 0)));
    }
    // A router sends the count only if there are several versions.
    int siblingCount = entry.path("sibling_count").asInt(kind == Kind.PUT ? 1 : 0);
    return switch (kind) {
      case GET -> parser.state(entry);
      case PUT, DELETE -> new WriteResult(context, "", siblingCount);
      case CHANGE -> new OperationResult.Changed();
      case TOUCH -> new OperationResult.Touched(!isAbsent);
    };
  }

  /** Records the result of a round, in which another attempt may have been applied. */
  void finish(OperationResult latest, boolean maybeAppliedByOther) {
    if (latest instanceof OperationResult.Failed failed) {
      fail(failed.error().problem(), maybeAppliedByOther);
    } else {
      boolean wroteNothing = latest instanceof OperationResult.Touched touched && !touched.found();
      maybeApplied |= isWrite() && (maybeAppliedByOther || !wroteNothing);
      result = latest;
    }
  }

  /** Records an error, with the outcome of all rounds so far. */
  void fail(Problem problem, boolean maybeAppliedByOther) {
    maybeApplied |= isWrite() && (maybeAppliedByOther || problem.maybeApplied());
    result =
        new OperationResult.Failed(
            new AtollException(problem, maybeApplied, request.idempotencyKey()));
  }

  OperationResult result() {
    return result;
  }

  Optional<Problem> problem() {
    return result instanceof OperationResult.Failed failed
        ? Optional.of(failed.error().problem())
        : Optional.empty();
  }

  boolean isWrite() {
    return request.isWrite;
  }

  boolean isRepeated() {
    return request.isRepeated || maybeApplied;
  }

  boolean maybeApplied() {
    return maybeApplied;
  }
}
