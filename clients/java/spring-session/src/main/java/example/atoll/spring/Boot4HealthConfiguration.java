package example.atoll.spring;

import example.atoll.AtollClient;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.health.autoconfigure.contributor.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Provides the health indicator for the Actuator of Spring Boot 4. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass({HealthIndicator.class, ConditionalOnEnabledHealthIndicator.class})
class Boot4HealthConfiguration {
  @Bean
  @ConditionalOnEnabledHealthIndicator("atoll")
  @ConditionalOnMissingBean(name = {"atollHealthIndicator", "atollHealthContributor"})
  HealthIndicator atollHealthIndicator(
      ObjectProvider<AtollClient> clients,
      AtollProperties properties,
      ObjectProvider<AtollSessionRepository> repositories) {
    var check = new HealthCheck(clients, properties, repositories);
    return () ->
        check
            .findProblem()
            .map(problem -> Health.down().withDetail("error", problem))
            .orElseGet(Health::up)
            .build();
  }
}
