package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.spi.ToolProvider;

/**
 * Runs an application without Boot's AOP configuration on the module path, with a bean in each kind
 * of package. Runs with every tested version of Spring.
 */
class WithLockModulePathTest {
    private static final String LIBRARIES =
            "(spring-(core|jcl|beans|context|aop|expression|boot|boot-autoconfigure)|commons-logging)-\\d.*";
    private static final String MODULE =
            """
            module shop {
                requires redis.lock.client;
                requires spring.context;
                opens app;
                exports exported;
                opens opened;
                opens injected;
                opens qualified to spring.core, spring.beans;
            }
            """;
    private static final String BASE =
            "package hidden; public class Base implements Runnable { public void run() {} }";
    private static final String BEAN =
            """
            package %1$s;
            import io.github.redislock.*;
            public class Shelf extends hidden.Base implements java.util.function.Supplier<Object> {
                public Shelf(%2$s) {}
                @WithLock("%1$s") public Object get() { return CurrentLock.tokens().keySet(); }
            }
            """;
    private static final String SUBCLASS =
            "package opened; public class Rack extends exported.Shelf {}";
    private static final String APPLICATION =
            """
            package app;
            import io.github.redislock.testing.MemoryServerConfiguration;
            import org.springframework.context.annotation.*;
            @Import({MemoryServerConfiguration.class,
                    exported.Shelf.class, opened.Shelf.class, injected.Shelf.class, qualified.Shelf.class})
            public class Shop {
                @Bean public exported.Shelf rack() { return new opened.Rack(); }

                public static void main(String[] arguments) {
                    var context = new AnnotationConfigApplicationContext(Shop.class);
                    for (var bean : context.getBeansOfType(java.util.function.Supplier.class).values()) {
                        String proxy = bean instanceof java.lang.reflect.Proxy ? "interface" : "class";
                        System.out.println(proxy + " proxy holds " + bean.get());
                    }
                    context.close();
                }
            }
            """;

    @TempDir Path folder;

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void everyBeanLocksAndHasAClassProxyWhereItsModuleAllowsOne(boolean hasObjenesis)
            throws Exception {
        String roots = hasObjenesis ? "ALL-MODULE-PATH,jdk.unsupported" : "ALL-MODULE-PATH";
        String output = runShop(roots, "");

        assertEquals(
                List.of(
                        "interface proxy holds [exported]",
                        "class proxy holds [opened]",
                        (hasObjenesis ? "class" : "interface") + " proxy holds [injected]",
                        "interface proxy holds [qualified]",
                        "class proxy holds [exported]"),
                output.lines().filter(line -> line.contains(" proxy holds ")).toList(),
                output);
    }

    @Test
    void everyBeanKeepsItsInterfaceProxyIfSpringAopIsOnTheClassPath() throws Exception {
        String output = runShop("ALL-MODULE-PATH,jdk.unsupported", "spring-aop-.*");
        assertEquals(
                5,
                output.lines().filter(line -> line.startsWith("interface proxy holds")).count(),
                output);
    }

    private String compileShop(String libraries) throws Exception {
        String classes = folder.resolve("classes").toString();
        runTool(
                "javac",
                "-proc:none",
                "-p",
                libraries,
                "-d",
                classes,
                write("module-info.java", MODULE),
                write("Shop.java", APPLICATION),
                write("Base.java", BASE),
                write("Rack.java", SUBCLASS),
                write("exported/Shelf.java", BEAN.formatted("exported", "")),
                write("opened/Shelf.java", BEAN.formatted("opened", "")),
                write("injected/Shelf.java", BEAN.formatted("injected", "RedisLocks locks")),
                write("qualified/Shelf.java", BEAN.formatted("qualified", "")));
        return classes;
    }

    /** Puts the libraries that match {@code unnamed} on the class path. */
    private String runShop(String roots, String unnamed) throws Exception {
        List<String> modules = libraries();
        modules.add(compileShop(String.join(File.pathSeparator, modules)));
        List<String> classPath =
                modules.stream().filter(jar -> new File(jar).getName().matches(unnamed)).toList();
        modules.removeAll(classPath);
        Path log = folder.resolve("log");
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        Process shop =
                new ProcessBuilder(
                                java,
                                "-XX:TieredStopAtLevel=1",
                                "-p",
                                String.join(File.pathSeparator, modules),
                                "-cp",
                                String.join(File.pathSeparator, classPath),
                                "--add-modules",
                                roots,
                                "-m",
                                "shop/app.Shop")
                        .redirectErrorStream(true)
                        .redirectOutput(log.toFile())
                        .start();
        try {
            assertTrue(shop.waitFor(2, TimeUnit.MINUTES), "the application hangs");
        } finally {
            shop.destroyForcibly();
        }
        return Files.readString(log);
    }

    private List<String> libraries() throws Exception {
        Path own =
                Path.of(WithLock.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        if (Files.isDirectory(own)) {
            // Only a jar can be an automatic module.
            Path jar = folder.resolve("redis-lock-client.jar");
            runTool("jar", "cf", jar.toString(), "-C", own.toString(), ".");
            own = jar;
        }
        List<String> jars = new ArrayList<>(List.of(own.toString()));
        for (String entry : System.getProperty("java.class.path").split(File.pathSeparator)) {
            if (new File(entry).getName().matches(LIBRARIES)) {
                jars.add(entry);
            }
        }
        return jars;
    }

    private String write(String name, String source) throws Exception {
        Path file = folder.resolve(name);
        Files.createDirectories(file.getParent());
        return Files.writeString(file, source).toString();
    }

    private static void runTool(String name, String... arguments) {
        assertEquals(
                0,
                ToolProvider.findFirst(name).orElseThrow().run(System.out, System.err, arguments));
    }
}
