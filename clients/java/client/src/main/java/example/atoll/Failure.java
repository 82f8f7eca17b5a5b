package example.atoll;

import java.security.cert.CertificateException;
import java.time.DateTimeException;
import java.util.function.Consumer;
import javax.net.ssl.SSLPeerUnverifiedException;

/** A failed attempt, classified by the first table of docs/retries.md. */
record Failure(Problem problem, Source source, boolean isRetried, boolean isNotServing) {
  /** Where a failure comes from. A call reports the latest failure of the highest source. */
  enum Source {
    NETWORK,
    /** The certificate is not trusted. Unlike other failures to connect, this will not pass. */
    CERTIFICATE,
    PROXY,
    ROUTER
  }

  /** Passes a successful response to the parser, and returns null if that accepts it. */
  static Failure classify(Attempt attempt, Consumer<Response> parser) {
    if (attempt.error != null) {
      return unreachable(attempt, attempt.error);
    }
    Request request = attempt.request;
    Response response = attempt.response;
    int status = response.status();
    if (status > 300 && !(request.isWatch && status == 304)) {
      Failure failure = refusal(request, response);
      if (!request.mayBeAbsent || !failure.problem.code().equals(ErrorCodes.NOT_FOUND)) {
        return failure;
      }
    }
    try {
      String encoding = response.header("content-encoding");
      Parser.expect(encoding.isEmpty() || encoding.equals("identity"));
      parser.accept(response);
      return null;
    } catch (IllegalArgumentException | DateTimeException e) {
      // The parser's exception may quote a value, so it is left out.
      String detail =
          "the response of %s is not from an Atoll router (status %s)"
              .formatted(attempt.endpoint, status);
      return new Failure(
          Problem.local(ErrorCodes.BAD_ANSWER, detail, true, null), Source.PROXY, false, false);
    }
  }

  static Failure unreachable(Attempt attempt, Exception cause) {
    String detail = attempt.endpoint + ": " + cause;
    Problem problem = Problem.local(ErrorCodes.UNREACHABLE, detail, attempt.maybeSent(), cause);
    Source source = isUntrusted(cause) ? Source.CERTIFICATE : Source.NETWORK;
    return new Failure(problem, source, true, false);
  }

  private static boolean isUntrusted(Throwable error) {
    return error instanceof CertificateException
        || error instanceof SSLPeerUnverifiedException
        || (error != null && isUntrusted(error.getCause()));
  }

  private static Failure refusal(Request request, Response response) {
    int status = response.status();
    String seconds = response.header("retry-after");
    long retryAfter = seconds.matches("\\d{1,9}") ? Time.seconds(Long.parseLong(seconds)) : 0;
    String mediaType = response.header(Headers.CONTENT_TYPE).split(";", 2)[0].strip();
    Problem problem =
        Problem.parse(response.json(), status, response.header(Headers.CONTEXT), retryAfter);
    if (!mediaType.equalsIgnoreCase("application/problem+json") || problem.code().isEmpty()) {
      return ofProxy(status, retryAfter);
    }
    boolean isUnavailable = status == 421 || status == 503;
    boolean isHarmless = !request.isWrite || !problem.maybeApplied();
    boolean isRetried = problem.isRetryable() && (status == 429 || (isUnavailable && isHarmless));
    boolean isNotServing = isUnavailable && !response.header(Headers.NOT_SERVING).isEmpty();
    return new Failure(problem, Source.ROUTER, isRetried, isNotServing);
  }

  private static Failure ofProxy(int status, long retryAfter) {
    boolean isRetryable = isGatewayError(status) || status == 429;
    String detail = "the response has no problem document; is the endpoint an Atoll router?";
    var problem =
        new Problem(
            "http_" + status, detail, status >= 500, isRetryable, status, "", retryAfter, "", null);
    return new Failure(problem, Source.PROXY, isRetryable, false);
  }

  private static boolean isGatewayError(int status) {
    return status >= 502 && status <= 504;
  }

  boolean isDown() {
    return source == Source.PROXY ? isGatewayError(problem.status()) : source != Source.ROUTER;
  }

  boolean isThrottled() {
    return problem.status() == 429;
  }

  boolean isShed() {
    return isThrottled() && problem.code().equals(ErrorCodes.OVERLOADED);
  }
}
