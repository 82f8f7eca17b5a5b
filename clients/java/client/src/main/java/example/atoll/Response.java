package example.atoll;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.Map;

/** A complete HTTP response. The names of its headers are in lower case. */
record Response(int status, Map<String, String> headers, byte[] body) {
  /** Returns a header, or an empty string. */
  String header(String name) {
    return headers.getOrDefault(name, "");
  }

  JsonNode json() {
    return Json.tree(body);
  }
}
