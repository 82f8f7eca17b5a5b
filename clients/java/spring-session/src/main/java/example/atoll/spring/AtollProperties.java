package example.atoll.spring;

import java.time.Duration;
import java.util.List;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties that start with {@code atoll}.
 *
 * @param endpoints the URLs of routers
 * @param fallbackEndpoints the routers of a second region
 * @param apiKey the API key, or null
 * @param caFile the path of a PEM file with the CAs to trust, or null for the JVM's CAs
 * @param timeout the limit of a call with all its attempts
 * @param session the properties of the session repository
 */
@ConfigurationProperties("atoll")
public record AtollProperties(
    @DefaultValue List<String> endpoints,
    @DefaultValue List<String> fallbackEndpoints,
    String apiKey,
    String caFile,
    @DefaultValue("5s") Duration timeout,
    @DefaultValue Session session) {
  /**
   * The properties that start with {@code atoll.session}.
   *
   * @param bucket the name of a bucket with {@code delete_wins}
   */
  public record Session(@DefaultValue("sessions") String bucket) {}

  /** Returns the endpoints. It never shows the API key. */
  @Override
  public String toString() {
    return "AtollProperties" + endpoints;
  }
}
