package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import java.time.Duration;
import java.time.Instant;
import java.time.format.DateTimeFormatter;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;
import java.util.stream.StreamSupport;

/**
 * Reads the responses of routers. Any other response causes an IllegalArgumentException or a
 * DateTimeException, which a call reports as bad_answer.
 */
record Parser(Json json) {
  static void expect(boolean condition) {
    Arguments.check(condition, "the response is not from a router");
  }

  static WriteResult write(Response response) {
    String context = response.header(Headers.CONTEXT);
    // A proxy's login page must not pass for a value or an acknowledgement.
    expect(!context.isEmpty() || response.status() == 204 || response.status() > 300);
    String etag = response.header("etag").replace("W/\"", "").replace("\"", "");
    String siblings = response.header("x-atoll-siblings");
    return new WriteResult(context, etag, siblings.isEmpty() ? 0 : Integer.parseInt(siblings));
  }

  static boolean touch(Response response) {
    write(response);
    return response.status() != 404;
  }

  static BucketProperties properties(Response response) {
    JsonNode document = response.json();
    expect(document.path("props").isObject());
    return new BucketProperties(
        document.path("delete_wins").asBoolean(),
        Duration.ofSeconds(document.path("props").path("ttl_s").asLong()),
        Duration.ofSeconds(document.path("touch_interval_s").asLong()));
  }

  KeyState read(Response response) {
    expect(response.status() == 200 || response.status() >= 300);
    return state(response);
  }

  UpdateRead readForUpdate(Response response) {
    boolean isLww = response.header(Headers.RECONCILIATION).equals("lww");
    return new UpdateRead(read(response), response.header(Headers.CUSTOM_EXPIRY), isLww);
  }

  KeyState state(Response response) {
    WriteResult head = write(response);
    List<Version> siblings = List.of();
    if (response.status() == 200) {
      siblings = List.of(version(response, head.etag()));
    } else if (response.status() == 300) {
      siblings = siblings(response.json());
    }
    boolean deleted = response.header("x-atoll-deleted").equals("true");
    return new KeyState(siblings, contextOf(head.context(), siblings), head.etag(), deleted);
  }

  /** Reads a result in a batch, listing or feed. */
  KeyState state(JsonNode entry) {
    int status = entry.path("status").asInt();
    expect(status == 200 || status == 300 || status == 404);
    List<Version> siblings = List.of();
    if (status == 200) {
      siblings = List.of(version(entry));
    } else if (status == 300) {
      siblings = siblings(entry);
    }
    String context = contextOf(text(entry, "context"), siblings);
    return new KeyState(siblings, context, text(entry, "etag"), entry.path("deleted").asBoolean());
  }

  private static String contextOf(String token, List<Version> siblings) {
    return siblings.isEmpty() && !token.isEmpty() ? Request.ABSENT_MARK + token : token;
  }

  KeyEntry entry(JsonNode entry) {
    KeyState state = state(entry);
    return new KeyEntry(
        key(entry.path("key")),
        new KeyState(state.siblings(), state.context(), state.etag(), !state.exists()),
        entry.path("expired").asBoolean());
  }

  FeedPage feedPage(Response response) {
    JsonNode page = response.json();
    expect(!text(page, "cursor").isEmpty());
    return new FeedPage(
        array(page.path("changes"), this::entry),
        text(page, "cursor"),
        page.path("more").asBoolean(),
        Duration.ofSeconds(page.path("lag_s").asLong()));
  }

  static String key(JsonNode key) {
    expect(key.isTextual());
    return Keys.unescape(key.asText());
  }

  static KeyDetails details(JsonNode details) {
    return new KeyDetails(
        key(details.path("key")),
        details.path("siblings").asInt(),
        details.path("bytes").asLong(),
        details.path("stored_bytes").asLong(),
        nonEmpty(text(details, "content_type")),
        nonEmpty(text(details, "type")),
        instant(text(details, "last_modified")),
        instant(text(details, "expires_at")));
  }

  static <T> List<T> array(JsonNode array, Function<JsonNode, T> item) {
    expect(array.isArray());
    return StreamSupport.stream(array.spliterator(), false).map(item).toList();
  }

  /** Returns a string field, or an empty string. */
  static String text(JsonNode object, String field) {
    return Objects.requireNonNullElse(object.path(field).textValue(), "");
  }

  static Optional<String> nonEmpty(String text) {
    return text.isEmpty() ? Optional.empty() : Optional.of(text);
  }

  private static Optional<Instant> instant(String text) {
    return nonEmpty(text).map(Instant::parse);
  }

  private List<Version> siblings(JsonNode entry) {
    expect(!entry.path("siblings").isEmpty());
    return array(entry.path("siblings"), this::version);
  }

  private Version version(Response response, String etag) {
    Optional<Instant> lastModified =
        nonEmpty(response.header("last-modified"))
            .map(text -> DateTimeFormatter.RFC_1123_DATE_TIME.parse(text, Instant::from));
    var attributes =
        new Version.Attributes(
            response.header(Headers.CONTENT_TYPE),
            response.header("x-atoll-type"),
            Headers.metadata(response.headers()),
            etag,
            lastModified,
            instant(response.header(Headers.EXPIRES_AT)));
    return new Version(response.body(), attributes, json);
  }

  private Version version(JsonNode version) {
    boolean isText = version.path("value").isTextual();
    expect(isText || version.path("value_base64").isTextual());
    byte[] value =
        isText
            ? text(version, "value").getBytes(UTF_8)
            : Base64.getDecoder().decode(text(version, "value_base64"));
    Map<String, String> metadata = new HashMap<>();
    version
        .path("meta")
        .properties()
        .forEach(field -> metadata.put(field.getKey(), field.getValue().asText()));
    var attributes =
        new Version.Attributes(
            text(version, "content_type"),
            text(version, "type"),
            metadata,
            text(version, "etag"),
            instant(text(version, "last_modified")),
            instant(text(version, "expires_at")));
    return new Version(value, attributes, json);
  }
}
