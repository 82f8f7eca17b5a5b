package example.atoll;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;

/** The file clients/retry-cases.json. Reading it fails for a field that the tests would ignore. */
record Contract(List<String> format, Map<String, Step> steps, List<Case> cases) {
  static final ObjectMapper MAPPER =
      new ObjectMapper().setPropertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE);
  static final Contract FILE = read();

  record Step(
      int status,
      Map<String, String> headers,
      String body,
      List<JsonNode> lines,
      Map<String, Object> problem,
      Map<String, Object> health,
      String fault,
      String later,
      List<String> refuses,
      boolean down,
      boolean early,
      int afterRequests,
      int delayMs) {}

  record Case(
      String name,
      String operation,
      String forgotten,
      int calls,
      int valueBytes,
      int timeoutMs,
      int stallTimeoutMs,
      List<Object> endpoints,
      List<Object> fallback,
      Expectation expect) {
    @Override
    public String toString() {
      return name;
    }
  }

  record Expectation(
      Object result,
      Object error,
      Object lines,
      List<Integer> requests,
      Integer requestsMax,
      Integer hedges,
      Object repeated,
      List<Integer> batchSizes,
      Integer minGapMs,
      boolean onFallback,
      Boolean laterOnFallback) {}

  /** Returns the step with a name, or with the fields of a map. */
  static Step step(Object description) {
    return description instanceof String name
        ? FILE.steps.get(name)
        : MAPPER.convertValue(description, Step.class);
  }

  private static Contract read() {
    try {
      return MAPPER.readValue(Path.of("../../retry-cases.json").toFile(), Contract.class);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
