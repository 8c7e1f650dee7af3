package shop;

import jakarta.persistence.Column;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.SecondaryTable;

@Entity
@SecondaryTable(name = "crate_stock")
public class Crate {
    @Id
    public long id;

    public int visits;

    @Column(table = "crate_stock")
    public int quantity;
}
