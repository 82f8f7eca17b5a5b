package example.atoll;

import java.util.Iterator;

/** Polls a change feed without end. */
final class Feed implements Iterator<FeedPage> {
  /** The pause of a feed that has caught up or failed. Each poll asks all hosts. */
  private static final long PAUSE = Time.seconds(1);

  private final Dispatcher dispatcher;
  private final Request request;
  private final Parser parser;
  private final String description;
  private boolean hasReachedRouter;
  private long dueAt = Time.LONG_AGO;

  Feed(Dispatcher dispatcher, Request request, Parser parser, String bucket) {
    this.dispatcher = dispatcher;
    this.request = request;
    this.parser = parser;
    description = "The feed of bucket " + bucket;
    request.isBulk = true;
  }

  @Override
  public boolean hasNext() {
    return true;
  }

  @Override
  public FeedPage next() {
    dispatcher.sleep(Time.until(dueAt));
    while (true) {
      try {
        FeedPage page = dispatcher.send(request, parser::feedPage);
        request.parameter("cursor", page.cursor());
        dueAt = page.more() ? Time.LONG_AGO : Time.now() + PAUSE;
        hasReachedRouter = true;
        return page;
      } catch (AtollException e) {
        hasReachedRouter |= e.requestId().isPresent();
        if (!e.isRetryable() || !hasReachedRouter) {
          throw e;
        }
        dispatcher.retryLog().warn(description, e);
        dispatcher.sleep(Math.min(Math.max(e.problem().retryAfter(), PAUSE), Limits.MAX_TIMEOUT));
      }
    }
  }
}
