package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;

import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.Timeout;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;

import java.io.BufferedReader;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;

/**
 * Checks that no update is lost when two applications increment one PostgreSQL row under
 * {@code @WithLock}, with locks on a real server.
 */
@Timeout(180)
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class WithLockPostgresTest {
    private static final int UPDATES = 200;

    private final List<AnnotationConfigApplicationContext> applications = new ArrayList<>();
    private final HikariDataSource pool = new HikariDataSource();
    private final ExecutorService threads = Executors.newFixedThreadPool(8);
    private TestServer server;
    private Process postgres;
    private JdbcTemplate database;

    @EnableAsync
    @EnableTransactionManagement
    @Import({WithLockAutoConfiguration.class, Stock.class, Shop.class})
    static class Application {}

    static class Stock {
        @Autowired JdbcTemplate database;

        @WithLock("stock:#{#item}")
        @Transactional
        public void add(Object item) {
            increment();
        }

        @Async
        @WithLock("stock:#{#item}")
        @Transactional
        public CompletableFuture<Void> addLater(String item) {
            add(item);
            return CompletableFuture.completedFuture(null);
        }

        @Transactional
        public void addWithoutLock() {
            increment();
        }

        private void increment() {
            int before = database.queryForObject("SELECT pieces FROM stock", Integer.class);
            pause();
            database.update("UPDATE stock SET pieces = ?", before + 1);
        }
    }

    static class Shop {
        @Autowired Stock stock;

        @Transactional
        public void deliver(String item) {
            stock.add(item);
            pause();
        }
    }

    @BeforeAll
    void start() throws Exception {
        server = new TestServer();
        postgres =
                new ProcessBuilder("python3", "../../tests/clients/postgres.py")
                        .redirectError(ProcessBuilder.Redirect.INHERIT)
                        .start();
        try (BufferedReader output = postgres.inputReader()) {
            String url = output.readLine();
            assertNotNull(url, "PostgreSQL did not start");
            pool.setJdbcUrl(url);
        }
        database = new JdbcTemplate(pool);
        database.execute("CREATE TABLE stock AS SELECT 0 AS pieces");
        while (applications.size() < 2) {
            applications.add(new AnnotationConfigApplicationContext());
        }
        applications.forEach(context -> {
            context.registerBean(JdbcTemplate.class, () -> database);
            context.registerBean(
                    DataSourceTransactionManager.class,
                    () -> new DataSourceTransactionManager(pool));
            context.registerBean(
                    RedisLocks.class, () -> new RedisLocks(new JedisConnector(server.control)));
            context.register(Application.class);
            context.refresh();
        });
    }

    @AfterAll
    void stop() throws Exception {
        threads.shutdownNow();
        applications.forEach(AnnotationConfigApplicationContext::close);
        pool.close();
        server.close();
        postgres.getOutputStream().close();
        postgres.waitFor();
    }

    @Test
    void theMethodHasTheTransaction() throws Exception {
        assertEquals(0, lostUpdates(Stock.class, stock -> stock.add("a")));
    }

    @Test
    void theMethodIsAsync() throws Exception {
        assertEquals(0, lostUpdates(Stock.class, stock -> stock.addLater("a").join()));
    }

    @Test
    void theCallerHasTheTransaction() throws Exception {
        assertEquals(0, lostUpdates(Shop.class, shop -> shop.deliver("a")));
    }

    @Test
    void anObjectInTheKeyIsRefused() {
        Stock stock = applications.get(0).getBean(Stock.class);
        assertThrows(IllegalArgumentException.class, () -> stock.add(new Object()));
    }

    /** The control for the other tests. */
    @Test
    void updatesGetLostWithoutTheLock() throws Exception {
        assertTrue(lostUpdates(Stock.class, Stock::addWithoutLock) > 0);
    }

    private <T> int lostUpdates(Class<T> type, Consumer<T> update) throws Exception {
        database.update("UPDATE stock SET pieces = 0");
        List<Callable<Object>> calls = new ArrayList<>();
        for (int call = 0; call < UPDATES; call++) {
            T bean = applications.get(call % 2).getBean(type);
            calls.add(Executors.callable(() -> update.accept(bean)));
        }
        for (Future<Object> done : threads.invokeAll(calls)) {
            done.get();
        }
        assertEquals(":0", server.call("DBSIZE"));
        return UPDATES - database.queryForObject("SELECT pieces FROM stock", Integer.class);
    }

    /** Simulates work, and gives other threads time to interleave. */
    private static void pause() {
        LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(2));
    }
}
