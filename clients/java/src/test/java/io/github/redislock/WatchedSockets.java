package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;

import redis.clients.jedis.JedisSocketFactory;
import redis.clients.jedis.exceptions.JedisConnectionException;

import java.io.FilterInputStream;
import java.io.FilterOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;

import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/** Real sockets for Jedis, which tell a test what its own thread sends, and can disturb that. */
final class WatchedSockets implements JedisSocketFactory {
    final AtomicInteger opened = new AtomicInteger();
    final AtomicInteger acquires = new AtomicInteger();
    final AtomicInteger callersWrites = new AtomicInteger();
    Callable<?> beforeCallersWrite = () -> null;
    volatile Callable<?> beforeOthersRead = () -> null;

    private final Thread caller = Thread.currentThread();
    private final int port;
    private Callable<Socket> connect;
    private volatile boolean stalls;
    private volatile boolean interrupts;

    WatchedSockets(int port) {
        this.port = port;
        connect = () -> new Socket(ServerProcess.HOST, port);
    }

    /** A channel does on any thread what a socket does on a virtual one. */
    void closeOnInterrupt() {
        connect =
                () -> SocketChannel.open(new InetSocketAddress(ServerProcess.HOST, port)).socket();
    }

    /** Returns the port. */
    int useTls(ServerProcess server, Path folder) throws Exception {
        String request =
                "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
                        + " -subj /CN=test -keyout key -out certificate";
        assertEquals(
                0,
                new ProcessBuilder(request.split(" "))
                        .directory(folder.toFile())
                        .start()
                        .waitFor());
        Path certificate = folder.resolve("certificate");
        int tlsPort = ServerProcess.freePort();
        String settings = "tls-cert-file %s tls-key-file %s tls-auth-clients no tls-port %d";
        assertEquals(
                "+OK",
                server.call(
                        "CONFIG SET "
                                + settings.formatted(certificate, folder.resolve("key"), tlsPort)));

        KeyStore trusted = KeyStore.getInstance(KeyStore.getDefaultType());
        trusted.load(null);
        try (InputStream file = Files.newInputStream(certificate)) {
            trusted.setCertificateEntry(
                    "server", CertificateFactory.getInstance("X.509").generateCertificate(file));
        }
        TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(trusted);
        SSLContext tls = SSLContext.getInstance("TLS");
        tls.init(null, trust.getTrustManagers(), null);
        connect = () -> tls.getSocketFactory().createSocket(ServerProcess.HOST, tlsPort);
        return tlsPort;
    }

    /** Lets two bytes of the caller's next reply through, and never the rest. */
    Void stallAfterTwoBytes() {
        stalls = true;
        return null;
    }

    Void interruptTheNextRead() {
        interrupts = true;
        return null;
    }

    @Override
    public Socket createSocket() {
        try {
            Socket socket = connect.call();
            opened.incrementAndGet();
            return new Watched(socket);
        } catch (Exception failure) {
            throw new JedisConnectionException(failure);
        }
    }

    private final class Watched extends Socket {
        private final Socket real;
        private boolean hasStalled;

        Watched(Socket real) {
            this.real = real;
        }

        @Override
        public InputStream getInputStream() throws IOException {
            return new FilterInputStream(real.getInputStream()) {
                @Override
                public int read(byte[] bytes, int offset, int length) throws IOException {
                    if (hasStalled) {
                        throw new SocketTimeoutException();
                    }
                    if (Thread.currentThread() != caller) {
                        run(beforeOthersRead);
                    }
                    if (interrupts) {
                        interrupts = false;
                        caller.interrupt();
                    }
                    if (!stalls) {
                        return in.read(bytes, offset, length);
                    }
                    stalls = false;
                    hasStalled = true;
                    // On a busy machine, even these bytes could miss the caller's timeout.
                    real.setSoTimeout(0);
                    return in.read(bytes, offset, 2);
                }
            };
        }

        @Override
        public OutputStream getOutputStream() throws IOException {
            return new FilterOutputStream(real.getOutputStream()) {
                @Override
                public void write(byte[] bytes, int offset, int length) throws IOException {
                    String text = new String(bytes, offset, length, StandardCharsets.UTF_8);
                    if (text.contains("LOCK.ACQUIRE")) {
                        acquires.incrementAndGet();
                    }
                    if (text.contains("LOCK.") && Thread.currentThread() == caller) {
                        callersWrites.incrementAndGet();
                        run(beforeCallersWrite);
                    }
                    out.write(bytes, offset, length);
                }
            };
        }

        private static void run(Callable<?> event) {
            try {
                event.call();
            } catch (Exception failure) {
                throw new AssertionError(failure);
            }
        }

        @Override
        public void setSoTimeout(int timeout) throws SocketException {
            real.setSoTimeout(timeout);
        }

        @Override
        public boolean isBound() {
            return true;
        }

        @Override
        public boolean isConnected() {
            return true;
        }

        @Override
        public boolean isClosed() {
            return real.isClosed();
        }

        @Override
        public void close() throws IOException {
            real.close();
            super.close();
        }
    }
}
