package io.github.conchlock.conch;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Arrays;
import java.util.Base64;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** Turns PEM files into an SSLContext. */
final class TlsFiles {
  private static final Pattern PRIVATE_KEY = Pattern.compile("-----BEGIN (EC |RSA |)PRIVATE KEY-----([A-Za-z0-9+/=\\s]+)-----END");
  private static final int DER_SEQUENCE = 0x30;
  private static final int DER_OCTET_STRING = 0x04;
  private static final byte[] DER_ZERO = {0x02, 0x01, 0x00};

  private TlsFiles() {}

  /** The files are those of {@link ClientConfig.Builder#tlsFiles}. A cluster key that is not empty replaces ca. */
  static SSLContext load(String clusterKey, Path ca, Path certificate, Path key) {
    try {
      TrustManager[] trust = null;
      if (!clusterKey.isEmpty()) {
        var anchor = new ByteArrayInputStream(ClusterUrl.anchor(clusterKey));
        trust = trustManagers(CertificateFactory.getInstance("X.509").generateCertificate(anchor));
      } else if (ca != null) {
        trust = trustManagers(readCertificates(ca));
      }
      SSLContext context = SSLContext.getInstance("TLS");
      context.init(certificate == null ? null : keyManagers(certificate, key), trust, null);
      return context;
    } catch (GeneralSecurityException | IOException e) {
      throw ConchException.invalid("cannot use the TLS files: " + e);
    }
  }

  private static TrustManager[] trustManagers(Certificate... cas) throws GeneralSecurityException, IOException {
    KeyStore store = emptyStore();
    for (Certificate certificate : cas) {
      store.setCertificateEntry("ca" + store.size(), certificate);
    }
    TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    factory.init(store);
    return factory.getTrustManagers();
  }

  private static KeyManager[] keyManagers(Path certificate, Path key) throws GeneralSecurityException, IOException {
    Certificate[] chain = readCertificates(certificate);
    char[] password = {};
    KeyStore store = emptyStore();
    store.setKeyEntry("client", readKey(key, chain[0].getPublicKey()), password, chain);
    KeyManagerFactory factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    factory.init(store, password);
    return factory.getKeyManagers();
  }

  /** The store stays in memory. PKCS #12 would spend time on encrypting the key. */
  private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
    KeyStore store = KeyStore.getInstance("JKS");
    store.load(null, null);
    return store;
  }

  private static Certificate[] readCertificates(Path file) {
    // The file may also hold a key, which the JDK's parser rejects.
    byte[] pem = ClientConfig.readText(file).replaceAll("-----BEGIN [A-Z ]*KEY-----[^-]*-----END [A-Z ]*KEY-----", "").strip()
        .getBytes(StandardCharsets.UTF_8);
    try {
      var certificates = CertificateFactory.getInstance("X.509").generateCertificates(new ByteArrayInputStream(pem));
      if (certificates.isEmpty()) {
        throw ConchException.invalid(file + " has no certificate in PEM format");
      }
      return certificates.toArray(new Certificate[0]);
    } catch (GeneralSecurityException e) {
      throw ConchException.invalid(file + " has no certificate in PEM format: " + e.getMessage());
    }
  }

  /** Reads a key in the format PKCS #8, SEC 1 or PKCS #1. The JDK reads only the first, so the others are wrapped. */
  static PrivateKey readKey(Path file, PublicKey publicKey) {
    Matcher pem = PRIVATE_KEY.matcher(ClientConfig.readText(file));
    if (!pem.find()) {
      throw ConchException.invalid(file + " has no unencrypted private key in PEM format");
    }
    try {
      byte[] der = Base64.getMimeDecoder().decode(pem.group(2));
      if (!pem.group(1).isEmpty()) {
        der = encode(DER_SEQUENCE, DER_ZERO, algorithmIdentifier(publicKey), encode(DER_OCTET_STRING, der));
      }
      return KeyFactory.getInstance(publicKey.getAlgorithm()).generatePrivate(new PKCS8EncodedKeySpec(der));
    } catch (GeneralSecurityException | IllegalArgumentException e) {
      throw ConchException.invalid(file + " is not the " + publicKey.getAlgorithm() + " key of the certificate: " + e.getMessage());
    }
  }

  /** Returns the first element of an encoded public key, which names the algorithm and the curve. */
  private static byte[] algorithmIdentifier(PublicKey key) {
    byte[] der = key.getEncoded();
    int start = der[1] < 0 ? 2 + (der[1] & 0x7f) : 2;
    return Arrays.copyOfRange(der, start, start + 2 + der[start + 1]);
  }

  private static byte[] encode(int tag, byte[]... parts) {
    int length = Arrays.stream(parts).mapToInt(part -> part.length).sum();
    ByteArrayOutputStream out = new ByteArrayOutputStream();
    out.write(tag);
    if (length > 0xff) {
      out.write(0x82);
      out.write(length >> 8);
    } else if (length > 0x7f) {
      out.write(0x81);
    }
    out.write(length);
    Arrays.stream(parts).forEach(out::writeBytes);
    return out.toByteArray();
  }
}
