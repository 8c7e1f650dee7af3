package shop;

import jakarta.persistence.CascadeType;
import jakarta.persistence.Column;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.Version;

/** Only its version protects it. */
@Entity
public class Purchase {
    @Id
    @Column(name = "id")
    public long id;

    @Version
    @Column(name = "version")
    public long version;

    @Column(name = "payer")
    public String payer;

    @ManyToOne(cascade = CascadeType.REFRESH)
    public Wallet wallet;
}
