package example.atoll;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.Spliterators;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/** Fetches the pages of a listing as its items are consumed. */
final class Listing<T> extends Spliterators.AbstractSpliterator<T> {
  private final Dispatcher dispatcher;
  private final Request request;
  private final String field;
  private final Function<JsonNode, T> itemParser;
  private Iterator<T> items = Collections.emptyIterator();
  private boolean hasMorePages = true;

  private record Page<T>(List<T> items, String cursor) {}

  Listing(Dispatcher dispatcher, Request request, String field, Function<JsonNode, T> itemParser) {
    super(Long.MAX_VALUE, ORDERED | NONNULL);
    this.dispatcher = dispatcher;
    this.request = request;
    this.field = field;
    this.itemParser = itemParser;
  }

  Stream<T> stream() {
    return StreamSupport.stream(this, false);
  }

  @Override
  public boolean tryAdvance(Consumer<? super T> action) {
    // A page can be empty and still have a cursor.
    while (!items.hasNext()) {
      if (!hasMorePages) {
        return false;
      }
      Page<T> page = dispatcher.tracing().run(request.operation, request.bucket, this::fetch);
      items = page.items.iterator();
      hasMorePages = !page.cursor.isEmpty();
      request.parameter("cursor", page.cursor);
    }
    action.accept(items.next());
    return true;
  }

  private Page<T> fetch(CallSpan span) {
    for (int round = 1; ; round++) {
      try {
        return new Call<>(dispatcher, span, request, this::parse).execute();
      } catch (AtollException e) {
        long retryAfter = e.problem().retryAfter();
        if (!e.isRetryable() || round == Limits.MAX_ROUNDS || retryAfter >= request.timeout) {
          throw e;
        }
        dispatcher.sleep(retryAfter + RetryBudget.backoff(round - 1));
      }
    }
  }

  private Page<T> parse(Response response) {
    JsonNode page = response.json();
    return new Page<>(Parser.array(page.path(field), itemParser), Parser.text(page, "cursor"));
  }
}
