package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.protocol.Errors;
import io.lettuce.core.ClientOptions;
import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;

import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.RedisStaticMasterReplicaConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

import javax.tools.ToolProvider;

/** Clients as applications configure them. Runs with every version of the table. */
@Timeout(120)
class ConfigurationsTest {
    private static final ClientOptions NO_RECONNECT =
            ClientOptions.builder().autoReconnect(false).build();

    private final ServerProcess server = new ServerProcess();
    private final RedisClient client =
            RedisClient.create(RedisURI.create(ServerProcess.HOST, server.port));
    private final AnnotationConfigApplicationContext context =
            new AnnotationConfigApplicationContext();

    ConfigurationsTest() throws Exception {}

    @EnableAutoConfiguration
    static class Application {}

    @EnableSchedulerLock(defaultLockAtMostFor = "10m")
    static class Scheduling {}

    @AfterEach
    void close() {
        context.close();
        client.shutdown();
        server.close();
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void locksRecoverWithoutAutoReconnect(boolean usesSpring) throws Exception {
        client.setOptions(NO_RECONNECT);
        var factory =
                new LettuceConnectionFactory(
                        new RedisStandaloneConfiguration(ServerProcess.HOST, server.port),
                        LettuceClientConfiguration.builder().clientOptions(NO_RECONNECT).build());
        try (RedisLocks locks =
                new RedisLocks(
                        usesSpring
                                ? new SpringConnector(start(factory))
                                : new LettuceConnector(client.connect(), client::connectPubSub))) {
            for (int outage = 0; outage < 2; outage++) {
                server.call("CLIENT KILL TYPE normal");
                locks.get("k").run(Duration.ofSeconds(30), () -> {});
            }
        }
    }

    @Test
    void aStaticListThatBeginsWithAReplicaIsNotified() throws Exception {
        server.call("CONFIG SET lock.max-keep 600000 repl-diskless-sync-delay 0");
        try (ServerProcess replica =
                new ServerProcess(
                        ServerProcess.freePort(),
                        "--repl-diskless-load",
                        "swapdb",
                        "--replicaof",
                        ServerProcess.HOST,
                        "" + server.port)) {
            ServerProcess.waitUntil("it follows", () -> replica.call("ROLE").contains("connected"));
            var servers =
                    new RedisStaticMasterReplicaConfiguration(ServerProcess.HOST, replica.port)
                            .node(ServerProcess.HOST, server.port);
            var reading =
                    LettuceClientConfiguration.builder()
                            .readFrom(ReadFrom.REPLICA_PREFERRED)
                            .build();
            try (RedisLocks locks =
                    new RedisLocks(
                            new SpringConnector(
                                    start(new LettuceConnectionFactory(servers, reading))))) {
                RedisLock lock =
                        locks.get("k", LockOptions.DEFAULT.withKeep(Duration.ofMinutes(10)));
                lock.lock();
                Future<Boolean> waiter =
                        ServerProcess.inThread(() -> lock.tryLock(1, TimeUnit.HOURS));
                ServerProcess.waitUntil(
                        "it subscribes at the primary",
                        () -> !server.call("PUBSUB CHANNELS").equals("*0"));
                lock.unlock();
                assertTrue(waiter.get());
            }
        }
    }

    @Test
    void aTransactionOfTheApplicationGetsNoReplyOfALock() throws Exception {
        var connection = client.connect();
        try (RedisLocks locks =
                new RedisLocks(new LettuceConnector(connection, client::connectPubSub))) {
            connection.sync().multi();
            connection.sync().incr("n");
            locks.get("k").run(Duration.ofSeconds(30), () -> {});
            assertEquals(List.of(1L), connection.sync().exec().stream().toList());
        }
    }

    @Test
    void anUnknownFactoryIsReplacedByBootsProperties() throws Exception {
        startWithUnknownFactory(
                Map.of("host", ServerProcess.HOST, "port", server.port, "database", 3));
        context.getBean(RedisLocks.class)
                .get("k")
                .run(() -> assertTrue(server.call("INFO keyspace").contains("db3:keys=1,")));
        context.close();
        ServerProcess.waitUntil(
                "no connection is left", () -> server.info("connected_clients") == 1);
    }

    @ParameterizedTest
    @ValueSource(strings = {"no property", "another server or database", "could not be checked"})
    void otherPropertiesFailTheStart(String reason) throws Exception {
        int port = reason.startsWith("could") ? ServerProcess.freePort() : server.port;
        Map<String, Object> properties =
                reason.startsWith("no ")
                        ? Map.of()
                        : Map.of("host", ServerProcess.HOST, "port", port);
        context.register(Scheduling.class);
        String message =
                Errors.describe(
                        assertThrows(
                                RuntimeException.class, () -> startWithUnknownFactory(properties)));
        assertTrue(
                message.contains(reason) && message.contains(RedisLocks.class.getName()), message);
    }

    /** Mockito reads the generic interfaces, which have a type parameter only since version 7. */
    @Test
    void theRegistryCanBeMockedAndCompiledAgainst(@TempDir Path folder) throws Exception {
        assertEquals(2, SpringLockRegistry.class.getGenericInterfaces().length);
        String block =
                Files.readString(Path.of("SPRING.md"))
                        .split("## Spring Integration")[1]
                        .split("```(java)?")[1];
        Path source = folder.resolve("Example.java");
        Files.writeString(
                source,
                "import io.github.redislock.*; class Example { void ship(int order, long token) {} void run(RedisLocks locks) {%s} }"
                        .formatted(block));
        assertEquals(
                0,
                ToolProvider.getSystemJavaCompiler()
                        .run(null, null, null, "-proc:none", source.toString()));
    }

    private RedisConnectionFactory start(RedisConnectionFactory factory) {
        context.registerBean(RedisConnectionFactory.class, () -> factory);
        context.refresh();
        return factory;
    }

    /** The factory reaches database 3, but shows no settings, like Redisson's. */
    private void startWithUnknownFactory(Map<String, Object> properties) {
        var address = new RedisStandaloneConfiguration(ServerProcess.HOST, server.port);
        address.setDatabase(3);
        var hidden = new LettuceConnectionFactory(address);
        hidden.afterPropertiesSet();
        context.getDefaultListableBeanFactory().registerDisposableBean("hidden", hidden);
        Map<String, Object> named =
                new HashMap<>(Map.of("spring.data.redis.repositories.enabled", false));
        properties.forEach((name, value) -> named.put("spring.data.redis." + name, value));
        context.getEnvironment()
                .getPropertySources()
                .addFirst(new MapPropertySource("test", named));
        context.register(Application.class);
        start(
                (RedisConnectionFactory)
                        Proxy.newProxyInstance(
                                getClass().getClassLoader(),
                                new Class<?>[] {RedisConnectionFactory.class},
                                (proxy, method, arguments) -> method.invoke(hidden, arguments)));
    }
}
