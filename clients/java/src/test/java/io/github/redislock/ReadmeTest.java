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

/** Compiles and runs the code of the README, one piece after the other. */
class ReadmeTest {
    /** What the README leaves to the reader. */
    private static final String EXAMPLE =
            """
            import io.github.redislock.*;
            import io.lettuce.core.RedisClient;
            import java.time.Duration;
            import java.util.List;
            import java.util.concurrent.CompletableFuture;
            import java.util.stream.Stream;
            import java.util.concurrent.TimeUnit;
            import org.springframework.integration.support.locks.LockRegistry;

            public class Example implements java.util.concurrent.Callable<String> {
                private String done = "";

                private void ship(int order, long token) {
                    done += order + " shipped, ";
                }

                private void writeReport() {
                    done += "report written, ";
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
                .matcher(Files.readString(Path.of("README.md")))
                .results()
                .map(piece -> piece.group(1))
                .collect(Collectors.joining());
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
                    "17 shipped, report written, 18 shipped, report written, 17 shipped, 19 shipped, 21 shipped, "
                            + "20 shipped, report written, report written, 17 shipped, 17 shipped, ",
                    example.call());
        }
    }

    @Test
    void theSpringPageQuotesTheExample() throws Exception {
        String quoted = Files.readString(Path.of("SPRING.md")).split("```(java\n)?")[1];
        Path example = Path.of("../../examples/spring-boot/src/main/java/shop/OrderController.java");
        assertTrue(Files.readString(example).contains(quoted.indent(4)), quoted);
    }
}
