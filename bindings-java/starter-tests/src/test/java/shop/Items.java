package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.transaction.annotation.Transactional;
import quorlock.spring.boot.CurrentLease;
import quorlock.spring.boot.WithLock;

public interface Items extends JpaRepository<Item, Long> {
    @WithLock(name = "'stock/' + #id", fenced = true)
    @Transactional
    default void restock(long id) {
        assertEquals("stock/" + id, CurrentLease.get().name());
        findById(id).orElseThrow().quantity++;
    }
}
