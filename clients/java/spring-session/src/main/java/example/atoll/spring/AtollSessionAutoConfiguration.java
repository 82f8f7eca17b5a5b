package example.atoll.spring;

import example.atoll.AtollClient;
import java.nio.file.Path;
import java.time.temporal.ChronoUnit;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;
import org.springframework.session.SessionRepository;
import org.springframework.session.config.SessionRepositoryCustomizer;
import org.springframework.session.config.annotation.web.http.EnableSpringHttpSession;
import org.springframework.util.Assert;
import org.springframework.util.StringUtils;

/**
 * Provides an {@link AtollClient}, and an {@link AtollSessionRepository} for a servlet application.
 * A bean of the application replaces either.
 */
@AutoConfiguration(
    beforeName = {ServletSessionConfiguration.OF_BOOT_3, ServletSessionConfiguration.OF_BOOT_4})
@EnableConfigurationProperties(AtollProperties.class)
public final class AtollSessionAutoConfiguration {
  @Bean
  @ConditionalOnMissingBean
  AtollClient atollClient(AtollProperties properties) {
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
    return builder.build();
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
  @ConditionalOnMissingBean(SessionRepository.class)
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
