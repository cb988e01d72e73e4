package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.spi.ToolProvider;
import java.util.stream.Stream;

/**
 * Shuts down a service with Quartz and Boot's default logging. Those libraries would configure
 * themselves in every other test, so only the service's JVM has them.
 */
@Timeout(300)
@EnabledIfEnvironmentVariable(
        named = "SERVICE_CLASS_PATH",
        matches = ".+",
        disabledReason = "versions/test runs it")
class SpringServiceTest {
    private static final String CLASS_PATH = System.getenv("SERVICE_CLASS_PATH");
    private static final String SERVICE = "billing.BillingService";
    private static final String AOT = "org.springframework.boot.SpringApplicationAotProcessor";
    private static final int TERMINATED = 143;

    private final ServerProcess server = new ServerProcess();

    SpringServiceTest() throws Exception {
        // Starting the server may throw.
    }

    @AfterEach
    void close() {
        server.close();
    }

    @ParameterizedTest
    @CsvSource({"WARN, 1", "OFF, 0"})
    void aQuartzJobKeepsItsBeansItsLockAndTheLog(String level, int warnings) throws Exception {
        assertJobEnds(CLASS_PATH, "-Dlogging.level.io.github.redislock=" + level, warnings);
    }

    @Test
    void aJobKeepsItsLockUnderAotWithARegistryThatPushes(@TempDir Path folder) throws Exception {
        String out = folder.toString();
        try (ChildJvm processor =
                new ChildJvm(
                        CLASS_PATH,
                        "-Dbilling.pushes=true",
                        "-Dbilling.with-lock=true",
                        AOT,
                        SERVICE,
                        out,
                        out,
                        out,
                        "shop",
                        "billing")) {
            processor.assertExits(0);
        }
        String classPath = out + File.pathSeparator + CLASS_PATH;
        List<String> arguments = new ArrayList<>(List.of("-proc:none", "-cp", classPath));
        try (Stream<Path> files = Files.walk(folder)) {
            files.map(Path::toString)
                    .filter(file -> file.endsWith(".java"))
                    .forEach(arguments::add);
        }
        assertEquals(
                0,
                ToolProvider.findFirst("javac")
                        .orElseThrow()
                        .run(System.out, System.err, arguments.toArray(String[]::new)));
        assertJobEnds(classPath, "-Dspring.aot.enabled=true", 1);
    }

    @Test
    void aForgottenLockLeavesNoThread() throws Exception {
        try (ChildJvm service = start(CLASS_PATH, "-Dbilling.forgets=true")) {
            service.assertExits(0);
        }
    }

    private void assertJobEnds(String classPath, String setting, int warnings) throws Exception {
        try (ChildJvm service = start(classPath, setting)) {
            service.await("the job runs");
            service.terminate();
            service.await("archive is open");
            service.assertPrinted(1, "archive is open: true, released: true");
            service.await("the job has noticed its loss");
            if (warnings > 0) {
                service.await("was lost");
            }
            service.assertExits(TERMINATED);
            service.assertPrinted(warnings, "a direct warning");
            service.assertPrinted(warnings, "lock \"lost\" was lost");
        }
    }

    private ChildJvm start(String classPath, String setting) throws IOException {
        return new ChildJvm(classPath, setting, "-Dbilling.port=" + server.port, SERVICE);
    }
}
