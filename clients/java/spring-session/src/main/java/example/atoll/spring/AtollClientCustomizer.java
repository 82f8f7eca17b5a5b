package example.atoll.spring;

import example.atoll.AtollClient;

/** A bean that adjusts the auto-configured client. Several are applied in their order. */
@FunctionalInterface
public interface AtollClientCustomizer {
  /** Changes the builder, to which the properties have been applied. */
  void customize(AtollClient.Builder builder);
}
