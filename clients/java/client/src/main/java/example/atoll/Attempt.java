package example.atoll;

import java.net.InetAddress;
import java.net.Socket;
import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.Map;
import java.util.Queue;
import org.apache.hc.client5.http.classic.methods.HttpUriRequestBase;

/**
 * One HTTP request to one endpoint.
 *
 * <p>A worker sends nothing before {@link #beginSending} has succeeded, and that fails after {@link
 * #abandon}. So an attempt that was abandoned as unsent is never applied.
 */
final class Attempt {
  final Request request;
  final Endpoint endpoint;
  final long deadline;

  /** Sent in addition to the headers of the client and the request. */
  final Map<String, String> headers = new HashMap<>();

  // These belong to the thread of the call.
  HttpUriRequestBase message;
  CallSpan span = CallSpan.NONE;
  boolean isOverdue;

  // The worker sets at most one of these, and then hands the attempt back.
  Response response;
  Exception error;
  boolean hasLeftQueue;

  /** The resolved addresses that the worker has not yet tried. */
  final Queue<InetAddress> untried = new ArrayDeque<>();

  private volatile InetAddress address;
  private boolean isSent;
  private boolean isAbandoned;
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

  /** Notes the worker's socket. One that is not connected is about to try the next address. */
  void noteSocket(Socket socket) {
    address = socket.isConnected() ? socket.getInetAddress() : untried.poll();
  }

  /** Makes later attempts use a new connection, and another address if there is one. */
  void noteUnanswered() {
    endpoint.addresses.noteSilent(address);
    endpoint.idle.noteFailure(startedAt);
  }

  /** The cancellation of an attempt says nothing about other connections. */
  synchronized void fail(Exception cause) {
    error = cause;
    if (!isAbandoned) {
      endpoint.idle.noteFailure(startedAt);
    }
  }

  synchronized boolean beginSending() {
    if (isSent || isAbandoned) {
      return false;
    }
    isSent = true;
    return true;
  }

  /** A proxy that asks for a password has not forwarded the request, so it may be sent again. */
  synchronized void noteProxyChallenge() {
    isSent = false;
  }

  synchronized void abandon() {
    isAbandoned = true;
  }

  synchronized boolean maybeSent() {
    return isSent;
  }
}
