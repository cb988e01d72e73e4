package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.transaction.annotation.Transactional;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;

/**
 * Tests what SPRING.md says about Spring Boot before 2.7. Runs with Boot 2.6, and with every
 * supported version, since an application may keep the import when it upgrades.
 */
@Timeout(120)
class OlderBootTest {
    private static final String BOOT = SpringBootVersion.getVersion();

    private final ServerProcess server = new ServerProcess();
    private final SingleConnectionDataSource database =
            new SingleConnectionDataSource("jdbc:h2:mem:", true);
    private final AnnotationConfigApplicationContext context =
            new AnnotationConfigApplicationContext();

    OlderBootTest() throws Exception {
        // Starting the server may throw.
    }

    @EnableAutoConfiguration
    static class Application {}

    @EnableAutoConfiguration
    @ImportAutoConfiguration({RedisLocksAutoConfiguration.class, WithLockAutoConfiguration.class})
    static class ImportingApplication {}

    static class Stock {
        @WithLock(value = "stock", ttl = "${ttl}")
        @Transactional
        public Object sell(Callable<?> work) throws Exception {
            return work.call();
        }
    }

    @AfterEach
    void close() {
        context.close();
        database.destroy();
        server.close();
    }

    @Test
    void theAnnotationDoesNothingBeforeBoot27() throws Exception {
        Object exists = start(Application.class, "10m").sell(() -> server.call("EXISTS stock"));
        assertEquals(BOOT.startsWith("2.6.") ? ":0" : ":1", exists);
    }

    @Test
    void theImportOfThePageMakesTheAnnotationLock() throws Exception {
        assertTrue(
                Files.readString(Path.of("SPRING.md"))
                        .contains(
                                "@ImportAutoConfiguration({RedisLocksAutoConfiguration.class,"
                                        + " WithLockAutoConfiguration.class})"));
        Stock stock = start(ImportingApplication.class, "10m");
        assertEquals(":1", stock.sell(() -> server.call("EXISTS stock")));
        assertEquals(":0", server.call("EXISTS stock"));
    }

    /** This needs the advisor of Boot's transactions to be registered before ours. */
    @Test
    void withTheImportALossRollsBack() throws Exception {
        assumeTrue(BOOT.startsWith("2."));
        JdbcTemplate sql = new JdbcTemplate(database);
        sql.execute("create table sales (item int)");
        Stock stock = start(ImportingApplication.class, "6s");
        Callable<?> sellAndLose =
                () -> {
                    RedisLock lock = context.getBean(RedisLocks.class).get("stock");
                    CountDownLatch lost = new CountDownLatch(1);
                    lock.onLost(lost::countDown);
                    server.call("DEL stock");
                    lost.await();
                    return sql.update("insert into sales values (1)");
                };
        assertThrows(LockException.Lost.class, () -> stock.sell(sellAndLose));
        assertEquals(0, sql.queryForObject("select count(*) from sales", Integer.class));
    }

    private Stock start(Class<?> application, String ttl) {
        // Boot 2 has the shorter name.
        Map<String, Object> settings =
                Map.of(
                        "spring.redis.port",
                        server.port,
                        "spring.data.redis.port",
                        server.port,
                        "spring.data.redis.repositories.enabled",
                        false,
                        "ttl",
                        ttl);
        context.getEnvironment()
                .getPropertySources()
                .addFirst(new MapPropertySource("test", settings));
        context.registerBean(
                DataSourceTransactionManager.class,
                () -> new DataSourceTransactionManager(database));
        context.register(Stock.class, application);
        context.refresh();
        return context.getBean(Stock.class);
    }
}
