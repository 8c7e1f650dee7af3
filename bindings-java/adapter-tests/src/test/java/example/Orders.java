package example;

import java.time.Duration;
import java.util.concurrent.TimeoutException;
import org.springframework.stereotype.Service;
import quorlock.spring.integration.QuorlockLockRegistry;

@Service
public record Orders(QuorlockLockRegistry locks, Store store) {
    public void pay(int number, Duration wait) throws InterruptedException, TimeoutException {
        String key = "orders/" + number;
        locks.executeLocked(key, wait, () -> store.write(key, locks.obtain(key).fence()));
    }
}
