package programs;

import jakarta.persistence.CollectionTable;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Embedded;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import jakarta.persistence.PostLoad;
import jakarta.persistence.Transient;
import jakarta.persistence.Version;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Date;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.hibernate.annotations.JdbcTypeCode;
import org.hibernate.type.SqlTypes;
import org.springframework.data.jpa.repository.JpaRepository;

/** The entities of {@link EarlierReads} and {@link EarlyReleases}. */
final class Store {
    private Store() {}

    @Embeddable
    static class Bin {
        int pieces;
    }

    /** It has no {@code equals}. */
    public static class Settings {
        public String language = "en";
    }

    @Entity(name = "customer")
    static class Customer implements Application.Argument {
        @Id Long id;
        int points;
        @ElementCollection @CollectionTable(name = "role") Set<String> roles = new HashSet<>();
        @JdbcTypeCode(SqlTypes.JSON) Settings settings;
    }

    @Entity(name = "product")
    public static class Product implements Application.Argument {
        @Id Long id;
        String sku;
        int quantity;
        int views;
        Date sold;
        @Embedded Bin bin;
        @ManyToOne(fetch = FetchType.LAZY) Customer holder;
        @OneToMany(mappedBy = "product") List<Purchase> purchases = new ArrayList<>();
        @Transient boolean isAvailable;

        @PostLoad
        void derive() {
            isAvailable = quantity > 0;
        }

        public int quantity() {
            return quantity;
        }
    }

    @Entity(name = "purchase")
    static class Purchase {
        @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Long id;
        int total;
        Instant at = Instant.ofEpochSecond(1000, 123456789);
        @ManyToOne(fetch = FetchType.LAZY) Product product;
        @ManyToOne(fetch = FetchType.LAZY) Customer customer;
    }

    @Entity(name = "invoice")
    static class Invoice {
        @Id Long id;
        @Version long version;
        boolean paid;
        int quantity;
    }

    @Entity(name = "stock")
    static class Stock {
        @Id Long id;
        int quantity;
    }

    public interface Products extends JpaRepository<Product, Long> {
        Product findBySku(String sku);
    }
}
