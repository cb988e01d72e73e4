package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;

/** A JVM for a test that needs a signal, other libraries, or a log of its own. */
final class ChildJvm implements AutoCloseable {
    private final Path log = Files.createTempFile("redis-lock-", ".log");
    private final Process process;

    ChildJvm(String classPath, String... arguments) throws IOException {
        ProcessBuilder builder =
                new ProcessBuilder(
                        System.getProperty("java.home") + "/bin/java",
                        "-XX:TieredStopAtLevel=1",
                        "-XX:+UseSerialGC",
                        "-cp",
                        classPath);
        builder.command().addAll(List.of(arguments));
        process = builder.redirectErrorStream(true).redirectOutput(log.toFile()).start();
    }

    void await(String text) throws Exception {
        waitUntil("it prints " + text, () -> !process.isAlive() || count(text) > 0);
        assertPrinted(1, text);
    }

    void assertPrinted(int times, String text) throws IOException {
        assertEquals(times, count(text), text + " in:\n" + output());
    }

    /** Sends SIGTERM. */
    void terminate() {
        process.toHandle().destroy();
    }

    /** Ends its input, and waits for it. */
    void assertExits(int status) throws Exception {
        process.getOutputStream().close();
        assertEquals(status, process.waitFor(), output());
    }

    @Override
    public void close() throws IOException {
        process.destroyForcibly().onExit().join();
        Files.delete(log);
    }

    private long count(String text) throws IOException {
        return output().lines().filter(line -> line.contains(text)).count();
    }

    private String output() throws IOException {
        return Files.readString(log, StandardCharsets.ISO_8859_1);
    }
}
