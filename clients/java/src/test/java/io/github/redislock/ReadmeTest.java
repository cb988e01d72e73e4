package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.Callable;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Compiles and runs the code of the README and of the reference, one piece after the other. */
class ReadmeTest {
    /** What the README leaves to the reader. */
    private static final String EXAMPLE =
            """
            import io.github.redislock.*;
            import io.github.redislock.testing.MemoryServer;
            import io.lettuce.core.RedisClient;
            import io.opentelemetry.api.OpenTelemetry;
            import io.opentelemetry.api.trace.Tracer;
            import java.io.UncheckedIOException;
            import java.time.Duration;
            import java.time.Instant;
            import java.util.List;
            import java.util.Map;
            import java.util.concurrent.CompletableFuture;
            import java.util.stream.Stream;
            import java.util.concurrent.TimeUnit;
            import org.springframework.integration.support.locks.LockRegistry;
            import reactor.core.publisher.Mono;
            import static org.junit.jupiter.api.Assertions.*;

            public class Example implements java.util.concurrent.Callable<String> {
                private final Tracer tracer = OpenTelemetry.noop().getTracer("example");
                private String done = "";

                private void ship(int order, long token) {
                    done += order + " shipped, ";
                }

                private void writeReport() {
                    done += "report written, ";
                }

                private void transfer(long firstToken, long secondToken) {
                    done += "transferred, ";
                }

                @Override
                public String call() throws Exception {
                    %s
                    locks.close();
                    client.shutdown();
                    return done;
                }
            }
            """;

    @Test
    void itsCodeWorks(@TempDir Path folder) throws Exception {
        String code = Pattern.compile("```java\n(.*?)```", Pattern.DOTALL)
                .matcher(Files.readString(Path.of("README.md")) + Files.readString(Path.of("REFERENCE.md")))
                .results()
                .map(piece -> piece.group(1))
                .collect(Collectors.joining()) + springBlock(4);
        try (TestServer server = new TestServer();
                ServerProcess second = server.startCoordinator();
                URLClassLoader loader = new URLClassLoader(new URL[] {folder.toUri().toURL()})) {
            loader.setDefaultAssertionStatus(true);
            // The first coordinator is down.
            code = code.replace("7001, 7002", ServerProcess.freePort() + ", " + second.port);
            Path source = folder.resolve("Example.java");
            Files.writeString(source, EXAMPLE.formatted(code.replace(":6379", ":" + server.port)));
            String classPath = System.getProperty("java.class.path");
            assertEquals(0, ToolProvider.getSystemJavaCompiler()
                    .run(null, null, null, "-cp", classPath, "-d", folder.toString(), source.toString()));
            Callable<?> example = (Callable<?>) loader.loadClass("Example").getConstructor().newInstance();
            assertEquals(
                    "17 shipped, 18 shipped, report written, 17 shipped, report written, transferred, 19 shipped, "
                            + "report written, report written, report written, 21 shipped, 20 shipped, 22 shipped, 17 shipped, ",
                    example.call());
        }
    }

    @Test
    void theSpringPageQuotesTheExample() throws Exception {
        Path test = Path.of("../../examples/spring-boot/src/test/java/shop/OrderControllerTest.java");
        assertTrue(Files.readString(test).contains(springBlock(3)), springBlock(3));
    }

    @Test
    void theReferenceQuotesTheHelperForCoroutines() throws Exception {
        assertTrue(Files.readString(Path.of("REFERENCE.md")).contains(Files.readString(Path.of("kotlin/Hold.kt"))));
    }

    @Test
    void theReadmeNamesTheClientsThatItsCodeRunsWith() throws Exception {
        String readme = Files.readString(Path.of("README.md"));
        String pom = Files.readString(Path.of("pom.xml")).replaceAll("</groupId>\\s*<artifactId>|</artifactId>\\s*<version>", ":");
        for (String client : new String[] {"io.lettuce:lettuce-core:", "redis.clients:jedis:"}) {
            String version = pom.split(client)[1].split("<")[0];
            assertTrue(readme.contains("`" + client + version + "`"), client + version);
        }
    }

    static String springBlock(int number) throws Exception {
        return Files.readString(Path.of("SPRING.md")).split("```java\n")[number + 1].split("```")[0];
    }
}
