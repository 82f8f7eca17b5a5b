package example.atoll;

import java.time.Duration;
import java.util.List;

/**
 * A page of a bucket's change feed.
 *
 * @param changes the latest state of each changed key; a state can come again
 * @param cursor save it after handling the changes, also if there are none, as an old one expires
 * @param more false once the consumer has caught up
 * @param lag how far the cursor is behind
 */
public record FeedPage(List<KeyEntry> changes, String cursor, boolean more, Duration lag) {
  /** Copies the changes. */
  public FeedPage {
    changes = List.copyOf(changes);
  }
}
