package shop;

import jakarta.persistence.Column;
import jakarta.persistence.Entity;
import jakarta.persistence.EnumType;
import jakarta.persistence.Enumerated;
import jakarta.persistence.Id;

/** No lock of quorlock protects it. */
@Entity
public class Wallet {
    public enum Tier { BASIC, GOLD }

    @Id
    @Column(name = "id")
    public long id;

    @Column(name = "balance")
    public int balance;

    @Enumerated(EnumType.STRING)
    @Column(name = "tier")
    public Tier tier;
}
