package example.atoll;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Says why feeds and watches are stuck. A thousand watches with one problem log one line. */
final class RetryLog {
  private static final Logger LOG = System.getLogger(AtollClient.class.getName());
  private static final long INTERVAL = Time.seconds(30);

  private final Map<List<String>, Long> loggedAt = new HashMap<>();

  void warn(String operation, AtollException error) {
    if (isDue(List.of(operation, error.code()))) {
      LOG.log(Level.WARNING, "{0} is retrying after {1}", operation, error.getMessage());
    }
  }

  private synchronized boolean isDue(List<String> warning) {
    loggedAt.values().removeIf(time -> Time.since(time) >= INTERVAL);
    return loggedAt.putIfAbsent(warning, Time.now()) == null;
  }
}
