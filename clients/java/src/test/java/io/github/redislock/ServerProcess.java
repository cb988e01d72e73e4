package io.github.redislock;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.BindException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.Pattern;

/**
 * A server with the module. It needs no Redis client, and so serves tests that run with every
 * version of them.
 */
class ServerProcess implements AutoCloseable {
    static final String HOST = "127.0.0.1";

    private static final Duration TIMEOUT = Duration.ofSeconds(60);
    private static final Path ROOT = Path.of("../..");
    private static final Path MODULE =
            setting("REDIS_LOCK_MODULE", ROOT.resolve("target/release/libredis_lock.so"));
    private static final int FIRST_PORT = 12_000;
    private static final int PORTS = 20_000;

    /** Starts at a random port, so that concurrent test programs rarely try the same ones. */
    private static final AtomicInteger NEXT_PORT = new AtomicInteger(new Random().nextInt(PORTS));

    /** The first lines of a crash report, or the module's line for a panic that it caught. */
    private static final Pattern FAULT =
            Pattern.compile("BUG REPORT START.*(?:\\n.*){0,20}|a bug, the command is given up.*");

    final int port;

    /** A replica stores its primary's snapshot, even if it never saves. */
    private final File folder = Files.createTempDirectory("redis-lock-").toFile();

    private final File log = new File(folder, "log");
    private final Process process;

    ServerProcess() throws Exception {
        this(freePort());
    }

    ServerProcess(int port, String... settings) throws Exception {
        this.port = port;
        Path servers = setting("REDIS_LOCK_SERVERS", ROOT.resolve(".servers"));
        Path server = setting("REDIS_LOCK_SERVER", servers.resolve("default/server"));
        ProcessBuilder builder =
                new ProcessBuilder(
                        server.toString(),
                        "--port",
                        String.valueOf(port),
                        "--bind",
                        HOST,
                        "--dir",
                        folder.toString(),
                        "--save",
                        "",
                        "--loadmodule",
                        MODULE.toRealPath().toString());
        builder.command().addAll(List.of(settings));
        process = builder.redirectOutput(log).start();
        waitUntil(
                "the server answers",
                () -> {
                    if (!process.isAlive()) {
                        throw new IllegalStateException("the server ended:\n" + readLog());
                    }
                    try {
                        return call("PING").equals("+PONG");
                    } catch (IOException notYet) {
                        return false;
                    }
                });
    }

    /** Starts a coordinator for a quorum whose only node is this server. */
    final ServerProcess startCoordinator() throws Exception {
        call("LOCK.QUIET END");
        Path module = MODULE.resolveSibling("libredis_quorum.so").toRealPath();
        return new ServerProcess(
                freePort(),
                "--loadmodule",
                module.toString(),
                "--quorum.nodes",
                HOST + ":" + port,
                "--quorum.node-timeout",
                "1000");
    }

    /** Sends an inline command, and returns the reply as it is on the wire. */
    final String call(String command) throws IOException {
        return call(port, command);
    }

    /** As {@link #call(String)}, for a server that another JVM has started. */
    static String call(int port, String command) throws IOException {
        try (Socket socket = new Socket(HOST, port)) {
            socket.setSoTimeout((int) TIMEOUT.toMillis());
            socket.getOutputStream()
                    .write((command + "\r\nQUIT\r\n").getBytes(StandardCharsets.UTF_8));
            String replies =
                    new String(socket.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
            return replies.substring(0, replies.lastIndexOf("\r\n+OK"));
        }
    }

    /** Returns how many wait for a lock. */
    final long waiters(String key) throws IOException {
        return Long.parseLong(call("LOCK.QUEUE " + key).split("\r\n")[0].substring(1));
    }

    final long timeLeft(String key) throws IOException {
        return Long.parseLong(call("PTTL " + key).substring(1));
    }

    /** Returns a number of {@code INFO}. */
    final long info(String name) throws IOException {
        return Long.parseLong(call("INFO everything").split("\n" + name + ":")[1].split("\r")[0]);
    }

    static void waitUntil(String what, Callable<Boolean> isSo) throws Exception {
        long deadline = System.nanoTime() + TIMEOUT.toNanos();
        while (!isSo.call()) {
            if (System.nanoTime() - deadline > 0) {
                throw new AssertionError("it is not so that " + what);
            }
            Thread.sleep(10);
        }
    }

    static <T> Future<T> inThread(Callable<T> call) {
        FutureTask<T> task = new FutureTask<>(call);
        new Thread(task).start();
        return task;
    }

    /**
     * Takes ports in turn from below the kernel's own range. A port from that range could be given
     * out again before a server binds it, or while a test needs it to stay closed.
     */
    static int freePort() throws IOException {
        for (int tried = 0; tried < PORTS; tried++) {
            int port = FIRST_PORT + NEXT_PORT.getAndIncrement() % PORTS;
            try (ServerSocket probe = new ServerSocket(port, 1, InetAddress.getLoopbackAddress())) {
                return probe.getLocalPort();
            } catch (BindException ignored) {
                // The port is in use, so try the next one.
            }
        }
        throw new IOException("no port is free");
    }

    @Override
    public void close() {
        process.destroy();
        // Tests may close a server twice.
        if (folder.exists()) {
            FAULT.matcher(readLog()).results().forEach(fault -> System.err.println(fault.group()));
            List.of(folder.listFiles()).forEach(File::delete);
            folder.delete();
        }
    }

    private String readLog() {
        try {
            return Files.readString(log.toPath(), StandardCharsets.ISO_8859_1);
        } catch (IOException unreadable) {
            throw new UncheckedIOException(unreadable);
        }
    }

    private static Path setting(String name, Path otherwise) {
        String value = System.getenv(name);
        return value == null ? otherwise : Path.of(value);
    }
}
