package shop;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import com.google.gson.Gson;
import com.google.gson.JsonParseException;
import com.google.gson.ToNumberPolicy;
import com.google.gson.stream.MalformedJsonException;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import okhttp3.OkHttpClient;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.ApiResponse;
import org.openapitools.client.JSON;
import org.openapitools.client.api.ObjectsApi;
import org.openapitools.client.model.KeysPage;

/** Sends calls to one router until it fails, and retries them as docs/retries.md describes. */
final class Routers {
  private static final int ATTEMPTS = 3;

  /** The router's own error arrives a moment after its deadline. */
  private static final int GRACE_MS = 250;

  /** The client and the header values for one request. */
  record Attempt(ObjectsApi api, boolean repeated, int timeoutMs) {}

  interface Request<T> {
    ApiResponse<T> send(Attempt attempt) throws ApiException;
  }

  /** A failed attempt, by the first table of docs/retries.md. It is definite if every router would respond like this. */
  private record Result(String code, String detail, boolean unknown, boolean retried, boolean definite) {}

  /** Unlike the generated class, it keeps an error code that a later release has added. */
  private record Problem(String code, String detail, String outcome, boolean retryable) {}

  private final List<ObjectsApi> apis;
  private final Duration timeout;
  private final AtomicInteger current;

  /** Takes the timeout of a whole call, at most a minute, and at least one endpoint. */
  Routers(OkHttpClient http, Duration timeout, List<String> endpoints) {
    OkHttpClient pool = http.newBuilder()
        .followRedirects(false)
        .retryOnConnectionFailure(false)
        .addInterceptor(chain -> {
          int ms = Integer.parseInt(chain.request().header("X-Atoll-Timeout-Ms")) + GRACE_MS;
          var timed = chain.withConnectTimeout(ms, MILLISECONDS).withWriteTimeout(ms, MILLISECONDS).withReadTimeout(ms, MILLISECONDS);
          // The generated code accepts only JSON, which gets 406 for any other value.
          return timed.proceed(chain.request().newBuilder().header("Accept", "*/*").build());
        })
        .build();
    this.apis = endpoints.stream().map(url -> new ObjectsApi(new ApiClient(pool).setBasePath(url))).toList();
    this.timeout = timeout;
    this.current = new AtomicInteger(ThreadLocalRandom.current().nextInt(apis.size()));
    // Gson would read the counters of a response as doubles.
    JSON.setGson(JSON.getGson().newBuilder().setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE).create());
  }

  <T> ApiResponse<T> read(Request<T> request) throws Failure {
    return call(false, request);
  }

  <T> ApiResponse<T> write(Request<T> request) throws Failure {
    return call(true, request);
  }

  private <T> ApiResponse<T> call(boolean isWrite, Request<T> request) throws Failure {
    long deadline = System.nanoTime() + timeout.toNanos();
    int at = current.get();
    boolean unknown = false;
    for (int attempt = 0; ; attempt++) {
      boolean isLast = attempt == ATTEMPTS - 1;
      long waitMs = Math.max(millisUntil(deadline) / (isLast ? 1 : 2), 1);
      ObjectsApi api = apis.get(Math.floorMod(at, apis.size()));
      long pauseMs = ThreadLocalRandom.current().nextLong(20L << attempt);
      Result result = new Result("bad_answer", "no router has sent this", true, false, false);
      try {
        ApiResponse<T> response = request.send(new Attempt(api, attempt > 0, (int) waitMs));
        // A listing has no context.
        boolean isListing = response.getData() instanceof KeysPage;
        if (isListing || response.getStatusCode() == 204 || !header(response.getHeaders(), "x-atoll-context").isEmpty()) {
          return response;
        }
      } catch (ApiException error) {
        result = error.getCode() / 100 == 2 && error.getCause() == null ? result : resultOf(error, isWrite);
        String seconds = header(error.getResponseHeaders(), "retry-after");
        pauseMs += seconds.matches("\\d{1,9}") ? Long.parseLong(seconds) * 1000 : 0;
      } catch (JsonParseException error) {
        // Gson also reports a connection that breaks within the body.
        result = error.getCause() instanceof IOException io && !(io instanceof MalformedJsonException) ? broken(io) : result;
      }
      // The attempt had only a part of the time, and this router now knows which host is silent.
      boolean staysHere = result.code().equals("deadline_exceeded") && !isLast;
      if (!staysHere && !result.definite()) {
        current.compareAndSet(at, at + 1);
        at++;
      }
      unknown = isWrite && (unknown || result.unknown());
      if (isLast || !(staysHere || result.retried()) || pauseMs >= millisUntil(deadline) || !sleep(pauseMs)) {
        throw new Failure(result.code(), unknown, result.detail());
      }
    }
  }

  private static Result resultOf(ApiException error, boolean isWrite) {
    if (error.getCause() instanceof IOException io) {
      return broken(io);
    }
    int status = error.getCode();
    Problem problem = problemOf(error);
    if (problem == null || problem.code() == null) {
      // 300 means siblings, which this shop never makes. The write may have happened.
      boolean retried = Set.of(429, 502, 503, 504).contains(status);
      return new Result("http_" + status, error.getResponseBody(), status >= 500 || status == 300, retried, false);
    }
    boolean unknown = "unknown".equals(problem.outcome());
    boolean retried = problem.retryable() && Set.of(421, 429, 503).contains(status) && !(isWrite && unknown);
    return new Result(problem.code(), problem.detail(), unknown, retried, status < 500 && !retried);
  }

  private static Result broken(IOException error) {
    return new Result(error instanceof InterruptedIOException ? "timeout" : "unreachable", error.toString(), true, true, false);
  }

  private static Problem problemOf(ApiException error) {
    try {
      boolean isProblem = header(error.getResponseHeaders(), "content-type").startsWith("application/problem+json");
      return isProblem ? new Gson().fromJson(error.getResponseBody(), Problem.class) : null;
    } catch (JsonParseException malformed) {
      return null;
    }
  }

  /** The value of a header; empty if there is none. */
  static String header(Map<String, List<String>> headers, String name) {
    return headers == null ? "" : headers.getOrDefault(name, List.of("")).get(0);
  }

  private static long millisUntil(long deadline) {
    return NANOSECONDS.toMillis(deadline - System.nanoTime());
  }

  /** Returns false if the thread was interrupted. */
  private static boolean sleep(long ms) {
    try {
      Thread.sleep(ms);
      return true;
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
      return false;
    }
  }
}
