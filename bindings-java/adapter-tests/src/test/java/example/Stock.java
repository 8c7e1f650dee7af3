package example;

import org.springframework.stereotype.Service;
import quorlock.Client;
import quorlock.locks.QuorlockReentrantLock;

@Service
public record Stock(Client client, Store store) {
    public void reserve(String item) {
        QuorlockReentrantLock lock = new QuorlockReentrantLock(client, "stock/" + item);
        lock.lock();
        try {
            store.write(item, lock.fence());
        } finally {
            lock.unlock();
        }
    }
}
