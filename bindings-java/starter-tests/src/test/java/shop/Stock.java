package shop;

import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import quorlock.spring.boot.WithLock;

@Service
public class Stock {
    private final Items items;

    public Stock(Items items) {
        this.items = items;
    }

    @WithLock(name = "'stock/' + #id", waitTime = "${shop.wait:5s}", fenced = true)
    @Transactional
    public void decrease(long id, int quantity) {
        Item item = items.findById(id).orElseThrow();
        item.quantity -= quantity;
    }
}
