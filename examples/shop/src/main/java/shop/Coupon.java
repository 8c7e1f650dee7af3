package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Version;

@Entity
public class Coupon {
    @Id String code;
    @Version long version;
    int usesLeft;
}
