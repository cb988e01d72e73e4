package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;
import io.github.redislock.testing.MemoryServerConfiguration;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;

/** Runs the two examples in SPRING.md that lock a sale: with the annotation, and by hand. */
class SpringPageTest {
    private final RedisLocks locks = new RedisLocks(new MemoryServer());
    private final Sales stock = (item, token) -> locks.inspect("stock:" + item).holders().size();

    interface Sales {
        int sellOne(String item, long token);
    }

    @Service
    class Stock {
        @Autowired JdbcTemplate database;

        @WithLock(value = "stock:#{#item}", waitAtMost = "5s")
        @Transactional
        public void sell(String item) {
            int left =
                    database.queryForObject(
                            "SELECT remaining FROM stock WHERE item = ?", Integer.class, item);
            if (left == 0) {
                throw new IllegalStateException("sold out");
            }
            database.update("UPDATE stock SET remaining = ? WHERE item = ?", left - 1, item);
        }
    }

    int order(String item) throws InterruptedException {
        RedisLock lock = locks.get("stock:" + item);
        return lock.call(Duration.ofSeconds(30), () -> stock.sellOne(item, lock.token()));
    }

    @Test
    void thePageShowsThisCode() throws Exception {
        Path path = Path.of("src/test/java/io/github/redislock/SpringPageTest.java");
        String source = Files.readString(path).replaceAll("\\s", "");
        assertTrue(source.contains(ReadmeTest.springBlock(0).replaceAll("\\s", "")));
        assertTrue(source.contains(ReadmeTest.springBlock(1).replaceAll("\\s", "")));
    }

    @Test
    void theAnnotatedMethodSellsWhatThereIs() {
        try (AnnotationConfigApplicationContext context =
                new AnnotationConfigApplicationContext()) {
            context.registerBean(
                    SingleConnectionDataSource.class,
                    () -> new SingleConnectionDataSource("jdbc:h2:mem:", true));
            context.registerBean(
                    JdbcTemplate.class,
                    () -> new JdbcTemplate(context.getBean(SingleConnectionDataSource.class)));
            context.registerBean(Stock.class, () -> new Stock());
            context.register(MemoryServerConfiguration.class);
            context.refresh();
            context.getBean(JdbcTemplate.class)
                    .execute("CREATE TABLE stock AS SELECT 'ticket' AS item, 1 AS remaining");
            Stock annotated = context.getBean(Stock.class);
            annotated.sell("ticket");
            assertEquals(
                    "sold out",
                    assertThrows(IllegalStateException.class, () -> annotated.sell("ticket"))
                            .getMessage());
        }
    }

    @Test
    void theCallerLocksByHand() throws Exception {
        assertEquals(1, order("ticket"));
    }
}
