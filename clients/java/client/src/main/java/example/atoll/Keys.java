package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CharsetDecoder;
import java.util.HexFormat;

/**
 * Converts between keys, which are arbitrary bytes, and strings. Valid UTF-8 is decoded, and any
 * other byte becomes an unpaired surrogate from U+DC80 to U+DCFF. So a key from a listing or feed
 * always names the same object when it is passed back.
 */
public final class Keys {
  private static final int RAW_BYTE = 0xDC00;
  private static final HexFormat HEX = HexFormat.of().withUpperCase();

  private Keys() {}

  /** Returns the string that stands for a binary key. */
  public static String fromBytes(byte[] key) {
    ByteBuffer bytes = ByteBuffer.wrap(key);
    CharBuffer text = CharBuffer.allocate(key.length);
    CharsetDecoder decoder = UTF_8.newDecoder();
    while (decoder.decode(bytes, text, true).isError()) {
      text.put((char) (RAW_BYTE + Byte.toUnsignedInt(bytes.get())));
    }
    return text.flip().toString();
  }

  /** Returns the bytes that the cluster stores for a key. */
  public static byte[] toBytes(String key) {
    var bytes = new ByteArrayOutputStream();
    for (int point : key.codePoints().toArray()) {
      if (Character.getType(point) == Character.SURROGATE) {
        int raw = point - RAW_BYTE;
        Arguments.check(raw >= 0x80 && raw <= 0xFF, "a key has an unpaired surrogate");
        bytes.write(raw);
      } else {
        bytes.writeBytes(Character.toString(point).getBytes(UTF_8));
      }
    }
    return bytes.toByteArray();
  }

  /** Makes a query value, or one path segment that path cleaning leaves alone. */
  static String escape(String key) {
    if (key.equals(".") || key.equals("..")) {
      return "%2E".repeat(key.length());
    }
    return needsEscapes(key) ? escapeBytes(toBytes(key)) : key;
  }

  private static boolean needsEscapes(String key) {
    for (int i = 0; i < key.length(); i++) {
      if (!isUnreserved(key.charAt(i))) {
        return true;
      }
    }
    return false;
  }

  private static boolean isUnreserved(int c) {
    return c > 0 && c < 0x80 && (Character.isLetterOrDigit(c) || "-._~".indexOf(c) >= 0);
  }

  static String escapeBytes(byte[] key) {
    var escaped = new StringBuilder();
    for (byte b : key) {
      if (isUnreserved(b)) {
        escaped.append((char) b);
      } else {
        escaped.append('%').append(HEX.toHexDigits(b));
      }
    }
    return escaped.toString();
  }

  static String unescape(String escaped) {
    String[] parts = escaped.split("%", -1);
    var bytes = new ByteArrayOutputStream();
    bytes.writeBytes(parts[0].getBytes(UTF_8));
    for (int i = 1; i < parts.length; i++) {
      Arguments.check(parts[i].length() >= 2, "a percent escape is incomplete");
      bytes.write(HexFormat.fromHexDigits(parts[i], 0, 2));
      bytes.writeBytes(parts[i].substring(2).getBytes(UTF_8));
    }
    return fromBytes(bytes.toByteArray());
  }
}
