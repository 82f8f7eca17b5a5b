package example.atoll;

import java.util.function.Function;

/** What the calls of one client share. */
record Dispatcher(
    Regions regions,
    Transport transport,
    Tracing tracing,
    Prober prober,
    RetryBudget budget,
    RetryLog retryLog,
    long minHedgeDelay) {
  Dispatcher(Regions regions, Transport transport, Tracing tracing, long minHedgeDelay) {
    this(
        regions,
        transport,
        tracing,
        new Prober(regions, transport),
        new RetryBudget(),
        new RetryLog(),
        minHedgeDelay);
  }

  <T> T send(Request request, Function<Response, T> parser) {
    return tracing.run(
        request.operation,
        request.bucket,
        span -> new Call<>(this, span, request, parser).execute());
  }

  /** Sleeps between calls, and throws if the client is closed or the thread is interrupted. */
  void sleep(long duration) {
    if (!transport.pause(duration)) {
      throw new AtollException(interruption());
    }
  }

  /** Returns why the current thread must stop calling, or null. */
  Problem interruption() {
    if (transport.isClosed()) {
      return Problem.local(ErrorCodes.CLOSED, "the client is closed");
    }
    if (Thread.currentThread().isInterrupted()) {
      return Problem.local(ErrorCodes.CANCELED, "the thread was interrupted");
    }
    return null;
  }
}
