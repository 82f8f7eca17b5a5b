package example.atoll;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.Socket;
import java.util.Optional;
import java.util.function.Supplier;
import javax.net.ssl.SSLSocket;
import org.apache.hc.client5.http.io.ManagedHttpClientConnection;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.config.Http1Config;
import org.apache.hc.core5.http.impl.io.DefaultBHttpClientConnection;
import org.apache.hc.core5.http.impl.io.SocketHolder;
import org.apache.hc.core5.io.CloseMode;

/**
 * A pooled connection that logs nothing. At the debug level, HttpClient's own connection logs every
 * header and byte, including the API key, and it has no setting to prevent that.
 */
final class QuietConnection extends DefaultBHttpClientConnection
    implements ManagedHttpClientConnection {
  /** Checking a connection takes a millisecond, so a busy one is not checked. */
  private static final long VALIDATE_AFTER = Time.millis(500);

  /** Returns the attempt that is using the connection, or is about to. */
  private final Supplier<Attempt> user;

  private volatile long idleSince = Time.now();
  private volatile boolean isClosed;

  private QuietConnection(Supplier<Attempt> user) {
    super(Http1Config.DEFAULT);
    this.user = user;
  }

  /** The pool passes no socket, and binds one when it connects. */
  static ManagedHttpClientConnection create(Socket socket, Supplier<Attempt> user)
      throws IOException {
    var connection = new QuietConnection(user);
    if (socket != null) {
      connection.bind(socket);
    }
    return connection;
  }

  @Override
  public void bind(Socket socket) throws IOException {
    super.bind(socket);
    user.get().noteSocket(socket);
    checkNotClosed();
  }

  @Override
  public void bind(SSLSocket tlsSocket, Socket socket) throws IOException {
    super.bind(tlsSocket, socket);
    checkNotClosed();
  }

  /** An attempt can be canceled just before it binds a socket, which must then be closed too. */
  private void checkNotClosed() throws IOException {
    if (isClosed) {
      super.close(CloseMode.IMMEDIATE);
      throw new InterruptedIOException("the connection is closed");
    }
  }

  @Override
  protected void onRequestSubmitted(ClassicHttpRequest request) {
    Optional.ofNullable(getSocket()).ifPresent(user.get()::noteSocket);
  }

  @Override
  public Socket getSocket() {
    SocketHolder holder = getSocketHolder();
    return holder == null ? null : holder.getSocket();
  }

  /** The pool asks this before each reuse, and replaces a stale connection with a new one. */
  @Override
  public boolean isStale() throws IOException {
    if (user.get().endpoint.idle.isSuspect(idleSince)) {
      return true;
    }
    return Time.since(idleSince) >= VALIDATE_AFTER && super.isStale();
  }

  // Each request sets its own socket timeout, so there is none to suspend and restore.
  @Override
  public void passivate() {
    idleSince = Time.now();
  }

  @Override
  public void activate() {}

  @Override
  public void close() throws IOException {
    isClosed = true;
    super.close();
  }

  @Override
  public void close(CloseMode mode) {
    isClosed = true;
    super.close(mode);
  }
}
