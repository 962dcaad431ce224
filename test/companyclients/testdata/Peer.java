import java.io.*;
import java.net.*;
import java.nio.file.*;
import java.security.*;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.*;
import javax.net.ssl.*;

/**
 * Usage: Peer client HOST:PORT... | Peer server PORT
 *
 * The client calls each port on loopback, and expects a certificate for HOST below trusted.pem. The
 * server serves company.pem on loopback to clients that have a certificate below trusted.pem.
 */
public class Peer {
    public static void main(String[] args) throws Exception {
        System.out.println(Runtime.version());
        if (args[0].equals("server")) {
            serve(Integer.parseInt(args[1]));
        }
        SSLSocketFactory factory = context(null).getSocketFactory();
        for (String address : Arrays.copyOfRange(args, 1, args.length)) {
            String[] parts = address.split(":");
            call(factory, parts[0], Integer.parseInt(parts[1]));
        }
    }

    static void call(SSLSocketFactory factory, String host, int port) throws IOException {
        try (SSLSocket conn = (SSLSocket) factory.createSocket(new Socket("127.0.0.1", port), host, port, true)) {
            SSLParameters parameters = conn.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            conn.setSSLParameters(parameters);
            conn.getOutputStream().write("GET / HTTP/1.0\r\n\r\n".getBytes());
            conn.getInputStream().read();
        } catch (SSLHandshakeException refusal) {
            System.out.println(port + " " + refusal.getMessage());
        }
    }

    static void serve(int port) throws Exception {
        SSLServerSocketFactory factory = context(ownKey()).getServerSocketFactory();
        SSLServerSocket listener = (SSLServerSocket) factory.createServerSocket(port, 0, InetAddress.getByName("127.0.0.1"));
        listener.setNeedClientAuth(true);
        while (true) {
            try (Socket conn = listener.accept()) {
                conn.getInputStream().read(new byte[4096]);
                conn.getOutputStream().write("HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n".getBytes());
            } catch (IOException refusal) {
                System.out.println(refusal.getMessage());
            }
        }
    }

    static SSLContext context(KeyManager[] own) throws Exception {
        KeyStore store = emptyStore();
        for (Certificate ca : certificates("trusted.pem")) {
            store.setCertificateEntry("ca" + store.size(), ca);
        }
        TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(store);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(own, trust.getTrustManagers(), null);
        return context;
    }

    static KeyManager[] ownKey() throws Exception {
        byte[] der = Base64.getMimeDecoder().decode(Files.readString(Path.of("key.pem")).replaceAll("-----.*-----", ""));
        PrivateKey key = KeyFactory.getInstance("EC").generatePrivate(new PKCS8EncodedKeySpec(der));
        char[] password = "changeit".toCharArray();
        KeyStore store = emptyStore();
        store.setKeyEntry("own", key, password, certificates("company.pem"));
        KeyManagerFactory keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        keys.init(store, password);
        return keys.getKeyManagers();
    }

    static KeyStore emptyStore() throws Exception {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        return store;
    }

    static Certificate[] certificates(String file) throws Exception {
        try (InputStream in = new FileInputStream(file)) {
            return CertificateFactory.getInstance("X.509").generateCertificates(in).toArray(new Certificate[0]);
        }
    }
}
