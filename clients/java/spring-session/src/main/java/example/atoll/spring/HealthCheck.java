package example.atoll.spring;

import example.atoll.AtollClient;
import example.atoll.AtollException;
import example.atoll.Bucket;
import example.atoll.ErrorCodes;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.beans.factory.ObjectProvider;

/** The check of the health indicator, whose interface differs between Spring Boot 3 and 4. */
record HealthCheck(
    ObjectProvider<AtollClient> clients,
    AtollProperties properties,
    ObjectProvider<AtollSessionRepository> repositories) {
  /** Reads a key, and returns the error if that fails. */
  Optional<String> findProblem() {
    AtollSessionRepository repository = repositories.getIfUnique();
    Stream<Bucket> buckets =
        repository == null
            ? clients.stream().map(client -> client.bucket(properties.session().bucket()))
            : Stream.of(repository.bucket());
    try {
      buckets.forEach(bucket -> bucket.get("health-check"));
      if (repository != null) {
        // The application may have started during an outage.
        repository.checkScopes();
      }
      return Optional.empty();
    } catch (IllegalStateException e) {
      return Optional.of(e.getMessage());
    } catch (AtollException e) {
      // An application without sessions needs no access to their bucket.
      boolean isExpected = repository == null && e.hasCode(ErrorCodes.FORBIDDEN);
      return isExpected ? Optional.empty() : Optional.of(e.getMessage());
    }
  }
}
