import java.io.*;
import javax.net.ssl.*;

// Server greets each client by its subject. Like most Java programs, it uses the default
// SSLContext, which reads the stores once.
class Server {
    public static void main(String[] args) throws IOException {
        var listener = (SSLServerSocket) SSLServerSocketFactory.getDefault().createServerSocket(8444);
        listener.setNeedClientAuth(true);
        while (true) {
            var client = (SSLSocket) listener.accept();
            new Thread(() -> greet(client)).start();
        }
    }

    static void greet(SSLSocket client) {
        try (client) {
            new BufferedReader(new InputStreamReader(client.getInputStream())).readLine();
            client.getOutputStream().write(("hello, " + client.getSession().getPeerPrincipal()).getBytes());
        } catch (IOException e) {
            System.err.println(e);
        }
    }
}
