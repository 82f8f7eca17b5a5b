package example.atoll;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Random;
import java.util.Set;
import org.junit.jupiter.api.Test;

class KeysTest {
  private static final String PLAIN = "azAZ09-._~";
  private static final String ANY = PLAIN + "/%@[`{ \0\u007féŁ٣😀\udc80\udcff";

  private static String someKey(Random random) {
    int[] points = (random.nextBoolean() ? PLAIN : ANY).codePoints().toArray();
    var key = new StringBuilder();
    for (int left = random.nextInt(6); left > 0; left--) {
      key.appendCodePoint(points[random.nextInt(points.length)]);
    }
    return key.toString();
  }

  @Test
  void keyIsEscapedLikeItsBytes() {
    var random = new Random(1);
    for (int i = 0; i < 5000; i++) {
      String key = someKey(random);
      String escaped = Keys.escape(key);
      assertEquals(key, Keys.unescape(escaped));
      if (!Set.of(".", "..").contains(key)) {
        assertEquals(Keys.escapeBytes(Keys.toBytes(key)), escaped);
      }
    }
  }
}
