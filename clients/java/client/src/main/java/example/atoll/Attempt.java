package example.atoll;

import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.hc.client5.http.classic.methods.HttpUriRequestBase;

/**
 * One HTTP request to one endpoint.
 *
 * <p>A worker sends nothing before {@link #beginSending} has succeeded, and that fails after {@link
 * #abandon}. So an attempt that was abandoned as unsent is never applied.
 */
final class Attempt {
  private enum State {
    UNSENT,
    SENT,
    ABANDONED
  }

  final Request request;
  final Endpoint endpoint;
  final long deadline;

  /** Sent in addition to the headers of the client and the request. */
  final Map<String, String> headers = new HashMap<>();

  // These belong to the thread of the call.
  HttpUriRequestBase message;
  boolean isOverdue;

  // The worker sets at most one of these, and then hands the attempt back.
  Response response;
  Exception error;
  boolean hasLeftQueue;

  private final AtomicReference<State> state = new AtomicReference<>(State.UNSENT);
  private volatile long startedAt = Time.NEVER;

  Attempt(Request request, Endpoint endpoint, long deadline) {
    this.request = request;
    this.endpoint = endpoint;
    this.deadline = deadline;
  }

  void markStarted() {
    startedAt = Time.now();
  }

  /** Returns false while the attempt is in the queue of its endpoint. */
  boolean hasStarted() {
    return startedAt != Time.NEVER;
  }

  long startedAt() {
    return startedAt;
  }

  boolean beginSending() {
    return state.compareAndSet(State.UNSENT, State.SENT);
  }

  void abandon() {
    state.compareAndSet(State.UNSENT, State.ABANDONED);
  }

  boolean maybeSent() {
    return state.get() == State.SENT;
  }
}
