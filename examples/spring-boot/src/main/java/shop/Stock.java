package shop;

import io.github.redislock.CurrentLock;
import io.github.redislock.WithLock;

import org.springframework.http.HttpStatus;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.server.ResponseStatusException;

@Service
class Stock {
    private final JdbcClient database;

    Stock(JdbcClient database) {
        this.database = database;
    }

    /** Sells one piece, and returns how many are left. */
    @WithLock(value = "stock:#{#item}", waitAtMost = "${shop.wait:30s}")
    @Transactional
    public int sellOne(String item) {
        long token = CurrentLock.token();
        Row row =
                database.sql("SELECT remaining, token FROM stock WHERE item = ?")
                        .param(item)
                        .query(Row.class)
                        .optional()
                        .orElseThrow(() -> new ResponseStatusException(HttpStatus.NOT_FOUND));
        if (row.remaining() == 0) {
            throw new ResponseStatusException(HttpStatus.CONFLICT, "sold out");
        }
        // A buyer that was paused beyond its lease may overlap with the next. Only one may write.
        int updated =
                database.sql(
                                "UPDATE stock SET remaining = ?, token = ? WHERE item = ? AND token"
                                        + " = ?")
                        .params(row.remaining() - 1, token, item, row.token())
                        .update();
        if (updated == 0 || token < row.token()) {
            throw new ResponseStatusException(HttpStatus.SERVICE_UNAVAILABLE, "the lock was lost");
        }
        return row.remaining() - 1;
    }

    record Row(int remaining, long token) {}
}
