package example.atoll;

import java.util.LinkedHashMap;
import java.util.Map;

/**
 * Limits the attempts in flight to one endpoint. The others wait in order, without a worker. Each
 * belongs to a blocked caller, so the application's threads bound the queue.
 */
final class Slots {
  private final Map<Attempt, Runnable> queue = new LinkedHashMap<>();
  private int free = Limits.MAX_IN_FLIGHT;

  /** Takes a slot and returns true, or queues the work. */
  synchronized boolean takeOrQueue(Attempt attempt, Runnable work) {
    if (free == 0) {
      queue.put(attempt, work);
      return false;
    }
    free--;
    return true;
  }

  /** Returns the next work for a slot, or frees the slot and returns null. */
  synchronized Runnable nextOrRelease() {
    if (queue.isEmpty()) {
      free++;
      return null;
    }
    return queue.remove(queue.keySet().iterator().next());
  }

  /** Returns true if the attempt was still queued. */
  synchronized boolean remove(Attempt attempt) {
    return queue.remove(attempt) != null;
  }
}
