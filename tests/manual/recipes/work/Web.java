package example;

import java.time.Duration;
import java.util.concurrent.TimeoutException;
import org.springframework.boot.SpringApplication;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

/** Serves the services of the Spring page with Tomcat. */
@RestController
public record Web(Stock stock, Orders orders) {
    public static void main(String[] args) {
        SpringApplication.run(Application.class, args);
    }

    @PostMapping("/reserve")
    void reserve() {
        stock.reserve("42");
    }

    @PostMapping("/pay")
    void pay() throws InterruptedException, TimeoutException {
        orders.pay(42, Duration.ofSeconds(5));
    }

    @ExceptionHandler(TimeoutException.class)
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    void tryLater() {}
}
