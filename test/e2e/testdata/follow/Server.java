import java.io.*;
import java.net.SocketException;
import java.util.concurrent.*;
import javax.net.ssl.*;

// Server greets each client by its subject. Like most Java programs, it uses the default
// SSLContext, which reads the stores once. It stops as docs/reference/tasks.md advises: it keeps
// listening for a while, and then finishes its open requests.
class Server {
    public static void main(String[] args) throws IOException, InterruptedException {
        var listener = (SSLServerSocket) SSLServerSocketFactory.getDefault().createServerSocket(8444);
        listener.setNeedClientAuth(true);
        var main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(listener, main)));
        var requests = Executors.newCachedThreadPool();
        try {
            while (true) {
                var client = (SSLSocket) listener.accept();
                requests.execute(() -> greet(client));
            }
        } catch (SocketException listenerClosed) {
            requests.shutdown();
            requests.awaitTermination(1, TimeUnit.MINUTES);
        }
    }

    // The JVM exits when stop returns.
    static void stop(SSLServerSocket listener, Thread main) {
        try {
            Thread.sleep(3000);
            listener.close();
            main.join();
        } catch (IOException | InterruptedException e) {
            System.err.println(e);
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
