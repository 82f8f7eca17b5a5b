package example.atoll.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.junit.jupiter.api.Test;

class AtollPropertiesTest {
  @Test
  void textHasNoApiKey() {
    var properties =
        new AtollProperties(List.of("https://db:7700"), List.of(), "secret", null, null, null);
    assertEquals("AtollProperties[https://db:7700]", properties.toString());
  }
}
