package shop;

import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import quorlock.spring.boot.WithLock;

@Service
public class Stock {
    private final JdbcClient db;

    Stock(JdbcClient db) {
        this.db = db;
    }

    /** Returns false if the item is sold out. */
    @WithLock(name = "'stock/' + #item", waitTime = "30s", fenced = true)
    @Transactional
    public boolean sell(long item, long buyer) throws InterruptedException {
        return readPayAndWrite(item, buyer);
    }

    /** The same with only the lock, for comparison. */
    @WithLock(name = "'stock/' + #item", waitTime = "30s")
    @Transactional
    public boolean sellUnfenced(long item, long buyer) throws InterruptedException {
        return readPayAndWrite(item, buyer);
    }

    private boolean readPayAndWrite(long item, long buyer) throws InterruptedException {
        if (db.sql("SELECT EXISTS (SELECT FROM sales WHERE buyer = ?)").param(buyer).query(Boolean.class).single()) {
            return true; // The buyer has retried after an error.
        }
        int quantity = db.sql("SELECT quantity FROM stock WHERE item = ?").param(item).query(Integer.class).single();
        if (quantity == 0) {
            return false;
        }
        Thread.sleep(100); // the payment
        db.sql("INSERT INTO sales VALUES (?)").param(buyer).update();
        db.sql("UPDATE stock SET quantity = ? WHERE item = ?").params(quantity - 1, item).update();
        return true;
    }

    public int sold() {
        return db.sql("SELECT COUNT(*) FROM sales").query(Integer.class).single();
    }
}
