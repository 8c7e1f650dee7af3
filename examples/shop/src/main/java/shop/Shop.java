package shop;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import quorlock.QuorlockException;

@SpringBootApplication
@RestController
public class Shop {
    private final Stock stock;

    Shop(Stock stock) {
        this.stock = stock;
    }

    public static void main(String[] args) {
        SpringApplication.run(Shop.class, args);
    }

    @PostMapping("/buy")
    boolean buy(@RequestParam long buyer, @RequestParam(defaultValue = "true") boolean fenced) throws InterruptedException {
        return fenced ? stock.sell(1, buyer) : stock.sellUnfenced(1, buyer);
    }

    @GetMapping("/sold")
    int sold() {
        return stock.sold();
    }

    @ExceptionHandler(QuorlockException.class)
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    void tryAgain() {}
}
