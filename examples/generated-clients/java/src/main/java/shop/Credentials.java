package shop;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import okhttp3.OkHttpClient;

/** TLS and the API key for a secured cluster. */
final class Credentials {
  private Credentials() {}

  /** Returns a client that trusts only the CAs of a PEM file, and sends an API key. Either may be null. */
  static OkHttpClient httpClient(String caFile, String apiKey) throws GeneralSecurityException, IOException {
    var builder = new OkHttpClient.Builder();
    if (caFile != null) {
      var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
      trust.init(readCas(Path.of(caFile)));
      var tls = SSLContext.getInstance("TLS");
      tls.init(null, trust.getTrustManagers(), null);
      builder.sslSocketFactory(tls.getSocketFactory(), (X509TrustManager) trust.getTrustManagers()[0]);
    }
    if (apiKey != null) {
      builder.addInterceptor(chain -> chain.proceed(chain.request().newBuilder().header("Authorization", "Bearer " + apiKey.strip()).build()));
    }
    return builder.build();
  }

  private static KeyStore readCas(Path file) throws GeneralSecurityException, IOException {
    var store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null, null);
    try (var pem = Files.newInputStream(file)) {
      for (var ca : CertificateFactory.getInstance("X.509").generateCertificates(pem)) {
        store.setCertificateEntry("ca-" + store.size(), ca);
      }
    }
    return store;
  }
}
