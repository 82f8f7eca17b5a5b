package example.atoll;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.annotation.JsonNaming;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import tools.jackson.databind.json.JsonMapper;

class JsonTest {
  private static final String ORDER = "{\"total_cents\":1250}";
  private final ObjectMapper two = new ObjectMapper();
  private final JsonMapper three = new JsonMapper();

  @JsonNaming(PropertyNamingStrategies.SnakeCaseStrategy.class)
  record ForTwo(long totalCents) {}

  @tools.jackson.databind.annotation.JsonNaming(
      tools.jackson.databind.PropertyNamingStrategies.SnakeCaseStrategy.class)
  record ForThree(long totalCents) {}

  @JsonNaming(PropertyNamingStrategies.SnakeCaseStrategy.class)
  @tools.jackson.databind.annotation.JsonNaming(
      tools.jackson.databind.PropertyNamingStrategies.SnakeCaseStrategy.class)
  record ForBoth(long totalCents) {}

  record Shared(@JsonProperty("total_cents") long total) {}

  record Plain(long totalCents) {}

  record Total(double total) {}

  private static void checkConverted(Object mapper, Object... values) {
    for (Object value : values) {
      assertEquals(ORDER, Version.of(value, mapper).text());
      assertEquals(value, Version.of(ORDER, mapper).json(value.getClass()));
    }
  }

  private static void checkRefused(Object mapper, Object... values) {
    for (Object value : values) {
      List<Executable> uses =
          List.of(
              () -> Version.of(value, mapper),
              () -> Version.of(Map.of("nested", List.of(value)), mapper),
              () -> Version.of(ORDER, mapper).json(value.getClass()),
              () -> Version.of("[" + ORDER + "]", mapper).json(value.getClass().arrayType()));
      for (Executable use : uses) {
        String message = assertThrows(IllegalArgumentException.class, use).getMessage();
        assertTrue(message.contains("is not using"), message);
      }
    }
  }

  @Test
  void eachJacksonConvertsItsOwnTypesAndRefusesTheOthers() throws Exception {
    checkConverted(two, new ForTwo(1250), new ForBoth(1250), new Shared(1250), two.readTree(ORDER));
    checkConverted(
        three, new ForThree(1250), new ForBoth(1250), new Shared(1250), three.readTree(ORDER));
    checkRefused(two, new ForThree(1250), three.readTree(ORDER));
    checkRefused(three, new ForTwo(1250), two.readTree(ORDER));
    assertThrows(
        IllegalArgumentException.class, () -> Version.of(List.of(Change.increment(1)), three));
    assertThrows(
        IllegalArgumentException.class, () -> AtollClient.builder().objectMapper("mapper"));
    // The application's own mapper refuses nothing.
    assertEquals("{\"totalCents\":1}", two.writeValueAsString(new ForThree(1)));
  }

  @Test
  void numbersThatJsonLacksAreRefused() {
    for (Object mapper : List.of(two, three)) {
      for (double number : new double[] {Double.NaN, Double.NEGATIVE_INFINITY}) {
        Object tree =
            mapper == two
                ? two.createObjectNode().put("total", number)
                : three.createObjectNode().put("total", number);
        List<Object> values =
            List.of(
                number,
                (float) number,
                new double[] {1, number},
                new float[] {(float) number},
                List.of(new Total(number)),
                tree);
        for (Object value : values) {
          assertThrows(IllegalArgumentException.class, () -> Version.of(value, mapper));
        }
      }
      assertEquals("[9.5,\"NaN\"]", Version.of(List.of(9.5, "NaN"), mapper).text());
    }
  }

  @Test
  void prettyPrintingOfTheApplicationApplies() throws Exception {
    two.enable(SerializationFeature.INDENT_OUTPUT);
    JsonMapper indenting =
        JsonMapper.builder()
            .enable(tools.jackson.databind.SerializationFeature.INDENT_OUTPUT)
            .build();
    var total = new Total(9.5);
    assertEquals(two.writeValueAsString(total), Version.of(total, two).text());
    assertEquals(indenting.writeValueAsString(total), Version.of(total, indenting).text());
  }

  @Test
  @SuppressWarnings("serial")
  void subclassWithLateSettingsApplies() {
    ObjectMapper mapper = new ObjectMapper() {};
    Version read = Version.of(ORDER, mapper);
    mapper.setPropertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE);
    assertEquals(new Plain(1250), read.json(Plain.class));
  }

  @Test
  void applicationConstructsResultsAndErrors() {
    List<Plain> orders = List.of(new Plain(1));
    assertEquals(
        orders,
        KeyState.of(Version.of(orders, three)).json(new JsonType<List<Plain>>() {}).orElseThrow());
    assertFalse(KeyState.of().exists());
    var error = new AtollException(ErrorCodes.TIMEOUT, Outcome.UNKNOWN, true, "click");
    assertEquals(Outcome.UNKNOWN, error.outcome());
    assertTrue(error.isRetryable());
    assertFalse(
        new BatchException(List.of(new OperationResult.Failed(error)), Outcome.UNKNOWN)
            .isRetryable());
  }
}
