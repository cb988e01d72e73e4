package shop;

import io.github.redislock.LockException;
import io.github.redislock.RedisLock;
import io.github.redislock.RedisLocks;

import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

import java.time.Duration;

@RestController
class OrderController {
    private final RedisLocks locks;
    private final Stock stock;

    OrderController(RedisLocks locks, Stock stock) {
        this.locks = locks;
        this.stock = stock;
    }

    /** Not transactional: the sale has to be committed before the next buyer gets the lock. */
    @PostMapping("/orders/{item}")
    int order(@PathVariable String item) throws InterruptedException {
        RedisLock lock = locks.get("stock:" + item);
        return lock.call(Duration.ofSeconds(30), () -> stock.sellOne(item, lock.token()));
    }

    @ExceptionHandler(LockException.Busy.class)
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    String busy() {
        return "too many buyers, try again";
    }
}
