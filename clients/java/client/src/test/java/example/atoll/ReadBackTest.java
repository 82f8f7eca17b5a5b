package example.atoll;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonUnwrapped;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.FieldSource;
import tools.jackson.databind.json.JsonMapper;

/** These classes have the shape of Kotlin's. tests/java/test_kotlin.py uses the real compiler. */
class ReadBackTest {
  static final List<Object> MAPPERS = List.of(new ObjectMapper(), new JsonMapper());

  static class JavaEvent {
    private boolean isTest;

    public boolean isTest() {
      return isTest;
    }
  }

  @kotlin.Metadata
  static class Order {
    private boolean isPaid;

    public boolean isPaid() {
      return isPaid;
    }

    Order pay() {
      isPaid = true;
      return this;
    }
  }

  @JsonFormat(shape = JsonFormat.Shape.ARRAY)
  static class AsArray extends Order {}

  @JsonIgnoreProperties(ignoreUnknown = true)
  static class Tolerant extends Order {}

  record Invoice(Order order) {}

  static class Unwrapped {
    @JsonUnwrapped(prefix = "order_")
    public Order order = new Order().pay();
  }

  static class WithSetter extends Order {
    public void setPaid(boolean paid) {
      pay();
    }
  }

  @JsonIgnoreProperties(value = "paid", allowGetters = true)
  static class Listed extends Order {}

  static class ReadOnly extends Order {
    @Override
    @JsonProperty(access = JsonProperty.Access.READ_ONLY)
    public boolean isPaid() {
      return super.isPaid();
    }
  }

  static class Unreadable extends Order {
    Unreadable(int first, int second) {}
  }

  @kotlin.Metadata
  static class Computed {
    private boolean isLarge;

    public int getCents() {
      return isLarge ? 1000 : 1;
    }

    public void setCents(int cents) {
      isLarge = cents > 100;
    }

    public boolean isLarge() {
      return isLarge;
    }

    public long getAge() {
      return System.nanoTime();
    }
  }

  @ParameterizedTest
  @FieldSource("MAPPERS")
  void refusesFieldThatWouldNotReadBack(Object mapper) {
    Order paid = new Order().pay();
    for (Object value :
        List.of(
            paid,
            new AsArray().pay(),
            new Tolerant().pay(),
            new Invoice(paid),
            new Unwrapped(),
            new Order[] {new Order(), paid},
            Map.of("orders", List.of(Set.of(paid))))) {
      var error = assertThrows(IllegalArgumentException.class, () -> Version.of(value, mapper));
      assertTrue(error.getMessage().contains("the field isPaid of"), error.getMessage());
    }
    Json json = Json.of(mapper);
    assertThrows(IllegalArgumentException.class, () -> Change.assign(paid).document(json));
  }

  @ParameterizedTest
  @FieldSource("MAPPERS")
  void writesJavaClassThatIsOnlyForOtherReaders(Object mapper) {
    var event = new JavaEvent();
    event.isTest = true;
    assertEquals("{\"test\":true}", Version.of(event, mapper).text());
  }

  @ParameterizedTest
  @FieldSource("MAPPERS")
  void acceptsWhatLosesNothingByMistake(Object mapper) {
    assertEquals("{\"paid\":false}", Version.of(new Order(), mapper).text());
    for (Order order :
        List.of(new WithSetter(), new Listed(), new ReadOnly(), new Unreadable(1, 2))) {
      assertEquals("{\"paid\":true}", Version.of(order.pay(), mapper).text());
    }
    var computed = new Computed();
    computed.setCents(1000);
    assertTrue(Version.of(computed, mapper).text().contains("\"large\":true"));
    assertEquals(
        Tolerant.class, Version.of("{\"paid\":true}", mapper).json(Tolerant.class).getClass());
  }
}
