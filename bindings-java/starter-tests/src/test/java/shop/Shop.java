package shop;

import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

@SpringBootApplication
@RestController
public class Shop {
    private final Items items;
    private final Stock stock;
    private final Work work;

    public Shop(Items items, Stock stock, Work work) {
        this.items = items;
        this.stock = stock;
        this.work = work;
    }

    /** With open-in-view, the entity stays in the request's EntityManager. */
    @PostMapping("/buy")
    public void buy() {
        stock.decrease(items.findById(1L).orElseThrow().id, 1);
    }

    @PostMapping("/buy-unfenced")
    public void buyUnfenced() {
        Item item = items.findById(1L).orElseThrow();
        work.unfencedInNew(() -> item.quantity--);
    }

    @PostMapping("/buy-through-facade")
    public void buyThroughFacade() {
        Item item = items.findById(1L).orElseThrow();
        work.withoutTransaction(() -> {
            item.quantity--;
            items.save(item);
        });
    }
}
