package example.atoll.spring;

import example.atoll.AtollClient;
import example.atoll.AtollException;
import example.atoll.Bucket;
import java.nio.file.Path;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;
import org.springframework.session.SessionRepository;
import org.springframework.session.config.SessionRepositoryCustomizer;
import org.springframework.session.config.annotation.web.http.EnableSpringHttpSession;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;
import org.springframework.util.StringUtils;

/**
 * Provides an {@link AtollClient}, and an {@link AtollSessionRepository} for a servlet application.
 * A bean of the application replaces either.
 */
@AutoConfiguration(
    beforeName = {ServletSessionConfiguration.OF_BOOT_3, ServletSessionConfiguration.OF_BOOT_4})
@EnableConfigurationProperties(AtollProperties.class)
@Import({Boot3HealthConfiguration.class, Boot4HealthConfiguration.class})
public final class AtollSessionAutoConfiguration {
  private static final String USE_MAPPER = "atoll.use-application-mapper";

  /** An application may lack either class. Like Spring, this prefers Jackson 3. */
  private static final List<String> MAPPERS =
      List.of(
          "tools.jackson.databind.json.JsonMapper", "com.fasterxml.jackson.databind.ObjectMapper");

  private static final String OPEN_TELEMETRY = "io.opentelemetry.api.OpenTelemetry";
  private static final String AGENT = "io.opentelemetry.javaagent.OpenTelemetryAgent";

  @Bean
  @ConditionalOnMissingBean
  AtollClient atollClient(
      AtollProperties properties,
      ApplicationContext context,
      ObjectProvider<AtollClientCustomizer> customizers) {
    Assert.state(!properties.endpoints().isEmpty(), "Set atoll.endpoints to the URLs of routers");
    AtollClient.Builder builder =
        AtollClient.builder()
            .endpoints(properties.endpoints())
            .fallbackEndpoints(properties.fallbackEndpoints())
            .apiKey(properties.apiKey())
            .timeout(properties.timeout());
    if (StringUtils.hasText(properties.caFile())) {
      builder.caFile(Path.of(properties.caFile()));
    }
    if (context.getEnvironment().getProperty(USE_MAPPER, Boolean.class, false)) {
      builder.objectMapper(findMapper(context));
    }
    findOpenTelemetry(context).ifPresent(builder::openTelemetry);
    customizers.orderedStream().forEach(customizer -> customizer.customize(builder));
    AtollClient client = builder.build();
    try {
      checkCredentials(client.bucket(properties.session().bucket()));
    } catch (RuntimeException e) {
      client.close();
      throw e;
    }
    return client;
  }

  /** Any bucket will do, because a valid key without access to it gets a different error. */
  private static void checkCredentials(Bucket bucket) {
    try {
      bucket.properties();
    } catch (AtollException e) {
      StartupCheck.failIfMisconfigured(e);
    }
  }

  /** The client finds the agent by itself. Beside it, Spring Boot's bean may export nothing. */
  private static Optional<Object> findOpenTelemetry(ApplicationContext context) {
    ClassLoader loader = AtollClient.class.getClassLoader();
    if (!ClassUtils.isPresent(OPEN_TELEMETRY, loader) || ClassUtils.isPresent(AGENT, loader)) {
      return Optional.empty();
    }
    Class<?> type = ClassUtils.resolveClassName(OPEN_TELEMETRY, loader);
    return Optional.ofNullable(context.getBeanProvider(type).getIfUnique());
  }

  private static Object findMapper(ApplicationContext context) {
    ClassLoader loader = context.getClassLoader();
    return MAPPERS.stream()
        .filter(name -> ClassUtils.isPresent(name, loader))
        .map(name -> ClassUtils.resolveClassName(name, loader))
        .map(type -> context.getBeanProvider(type).getIfAvailable())
        .filter(Objects::nonNull)
        .findFirst()
        .orElseThrow(() ->
            new IllegalStateException(
                USE_MAPPER + " is set, but the application has no Jackson mapper bean"));
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
  @ConditionalOnMissingBean(SessionRepository.class)
  @ConditionalOnProperty(name = "atoll.session.enabled", matchIfMissing = true)
  @EnableSpringHttpSession
  @Import(ServletSessionConfiguration.class)
  static class RepositoryConfiguration {
    @Bean
    AtollSessionRepository sessionRepository(
        AtollClient client,
        AtollProperties properties,
        Environment environment,
        ObjectProvider<SessionRepositoryCustomizer<AtollSessionRepository>> customizers) {
      var repository = new AtollSessionRepository(client.bucket(properties.session().bucket()));
      // The classes of these properties differ between Spring Boot 3 and 4.
      String timeout =
          environment.getProperty(
              "spring.session.timeout",
              environment.getProperty("server.servlet.session.timeout", ""));
      if (StringUtils.hasText(timeout)) {
        repository.setDefaultMaxInactiveInterval(
            DurationStyle.detectAndParse(timeout, ChronoUnit.SECONDS));
      }
      customizers.orderedStream().forEach(customizer -> customizer.customize(repository));
      return repository;
    }
  }
}
