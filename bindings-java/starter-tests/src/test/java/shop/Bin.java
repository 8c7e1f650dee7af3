package shop;

import jakarta.persistence.CascadeType;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;

@Entity
public class Bin {
    @Id
    public long id;

    @ManyToOne(cascade = CascadeType.ALL)
    public Item item;
}
