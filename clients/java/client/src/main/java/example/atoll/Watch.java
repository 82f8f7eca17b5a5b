package example.atoll;

import java.util.Iterator;
import java.util.concurrent.ThreadLocalRandom;

/** Polls a key without end. */
final class Watch implements Iterator<KeyState> {
  /** The longest poll, and so the time in which a watch notices a frozen router. */
  private static final long POLL = Time.seconds(20);

  /** With a fallback, it is also the time in which a watch follows a failover. */
  private static final long POLL_WITH_FALLBACK = Time.seconds(5);

  private final Dispatcher dispatcher;
  private final Request request;
  private final Parser parser;
  private final String description;
  private boolean hasState;

  private record Poll(KeyState state, boolean hasChanged) {}

  Watch(Dispatcher dispatcher, Request request, Parser parser, String bucket) {
    this.dispatcher = dispatcher;
    this.request = request;
    this.parser = parser;
    request.operation = "watch";
    // The key may be a session ID, so it is not logged.
    description = "A watch in bucket " + bucket;
    hasState = request.headers.containsKey(Headers.CONTEXT);
  }

  @Override
  public boolean hasNext() {
    return true;
  }

  @Override
  public KeyState next() {
    KeyState state = hasState ? awaitChange() : dispatcher.send(request, parser::read);
    hasState = true;
    request.context(state.context());
    return state;
  }

  private KeyState awaitChange() {
    request.isWatch = true;
    request.parameter("watch", true);
    while (true) {
      Poll poll = poll();
      if (poll.hasChanged) {
        return poll.state;
      }
      Parser.nonEmpty(poll.state.context()).ifPresent(request::context);
    }
  }

  private Poll poll() {
    long longest = dispatcher.regions().hasFallback() ? POLL_WITH_FALLBACK : POLL;
    for (int failures = 0; ; failures++) {
      // Polls vary in length, so that watches do not stay in step.
      request.timeout = ThreadLocalRandom.current().nextLong(longest / 2, longest);
      try {
        return dispatcher.send(
            request, response -> new Poll(parser.read(response), response.status() != 304));
      } catch (AtollException e) {
        if (!e.isRetryable()) {
          throw e;
        }
        dispatcher.retryLog().warn(description, e);
        dispatcher.sleep(
            Math.min(e.problem().retryAfter() + RetryBudget.backoff(failures), Limits.MAX_TIMEOUT));
      }
    }
  }
}
