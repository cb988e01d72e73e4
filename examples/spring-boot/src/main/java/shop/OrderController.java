package shop;

import io.github.redislock.LockException;

import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

@RestController
class OrderController {
    private final Stock stock;

    OrderController(Stock stock) {
        this.stock = stock;
    }

    @PostMapping("/orders/{item}")
    int order(@PathVariable String item) {
        return stock.sellOne(item);
    }

    @ExceptionHandler(LockException.Busy.class)
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    String busy() {
        return "too many buyers, try again";
    }
}
