package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import java.util.List;
import org.hibernate.annotations.JdbcTypeCode;
import org.hibernate.type.SqlTypes;

@Entity
public class Receipt {
    /** It has no {@code equals}. */
    public static class Address {
        public String city = "Oslo";
    }

    @Id
    @GeneratedValue(strategy = GenerationType.IDENTITY)
    public Long id;

    public int total;

    @JdbcTypeCode(SqlTypes.JSON)
    public Address address;

    @JdbcTypeCode(SqlTypes.JSON)
    public List<Address> stops;
}
