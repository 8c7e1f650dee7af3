package quorlock.tests;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.Consumer;
import quorlock.tests.Interrupter.Moment;

/** A proxy for Redis that reports each request and reply, and holds it until its listener returns. Those that arrive together count as one. */
final class SteppingProxy implements AutoCloseable {
    private final ServerSocket listener = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final Set<Socket> open = ConcurrentHashMap.newKeySet();
    private final Set<Socket> watching = ConcurrentHashMap.newKeySet();
    private final Consumer<Moment> onStep;

    SteppingProxy(String serverUrl, Consumer<Moment> onStep) throws IOException {
        this.onStep = onStep;
        threads.execute(() -> accept(URI.create(serverUrl)));
    }

    String url() {
        return "redis://127.0.0.1:" + listener.getLocalPort();
    }

    boolean hasConnection() {
        return !open.isEmpty();
    }

    boolean hasOpenTransaction() {
        return !watching.isEmpty();
    }

    private void accept(URI url) {
        try {
            while (true) {
                Socket client = listener.accept();
                open.add(client);
                Socket server = new Socket(url.getHost(), url.getPort());
                threads.execute(() -> passRequests(client, server));
                threads.execute(() -> passReplies(server, client));
            }
        } catch (IOException closed) {
            // The case is over.
        }
    }

    private void passRequests(Socket client, Socket server) {
        try (client; server) {
            server.setTcpNoDelay(true);
            byte[] data = new byte[1 << 16];
            for (int size; (size = client.getInputStream().read(data)) > 0; ) {
                String text = new String(data, 0, size, StandardCharsets.ISO_8859_1);
                int began = text.lastIndexOf("\nWATCH\r");
                int ended = Math.max(text.lastIndexOf("\nEXEC\r"), text.lastIndexOf("\nUNWATCH\r"));
                if (began > ended) {
                    watching.add(client);
                } else if (ended > began) {
                    watching.remove(client);
                }
                onStep.accept(Moment.SENT);
                server.getOutputStream().write(data, 0, size);
            }
        } catch (IOException closed) {
            // One side has hung up.
        } finally {
            watching.remove(client);
            open.remove(client);
        }
    }

    private void passReplies(Socket server, Socket client) {
        try {
            client.setTcpNoDelay(true);
            byte[] data = new byte[1 << 16];
            for (int size; (size = server.getInputStream().read(data)) > 0; ) {
                onStep.accept(Moment.ANSWERED);
                client.getOutputStream().write(data, 0, size);
                onStep.accept(Moment.DELIVERED);
            }
        } catch (IOException closed) {
            // The other thread closes both sockets.
        }
    }

    @Override
    public void close() throws IOException {
        listener.close();
        for (Socket client : open) {
            client.close();
        }
        threads.shutdown();
    }
}
