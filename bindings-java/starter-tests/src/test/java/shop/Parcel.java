package shop;

import jakarta.persistence.AttributeConverter;
import jakarta.persistence.Column;
import jakarta.persistence.Convert;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.PostLoad;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.Locale;
import java.util.UUID;

/** It has no version, and values that differ between the object and its row. */
@Entity
public class Parcel {
    @Id
    public long id;

    public int weight;

    public Item.Size size;

    @ManyToOne(fetch = FetchType.LAZY)
    public Parcel next;

    @Column(precision = 10, scale = 2)
    public BigDecimal postage;

    public Instant sent;

    @Column(updatable = false)
    public int scans;

    @Convert(converter = Salted.class)
    public String secret;

    public String city;

    @PostLoad
    void normalizeCity() {
        city = city == null ? null : city.toUpperCase(Locale.ROOT);
    }

    /** Like encryption, it stores the same value differently each time. */
    public static class Salted implements AttributeConverter<String, String> {
        @Override
        public String convertToDatabaseColumn(String secret) {
            return secret == null ? null : UUID.randomUUID() + ":" + secret;
        }

        @Override
        public String convertToEntityAttribute(String stored) {
            return stored == null ? null : stored.substring(stored.indexOf(':') + 1);
        }
    }
}
