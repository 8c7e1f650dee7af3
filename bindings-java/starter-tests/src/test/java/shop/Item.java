package shop;

import jakarta.persistence.ElementCollection;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import java.util.ArrayList;
import java.util.List;

@Entity
public class Item {
    @Id
    public long id;

    public int quantity;

    @ElementCollection
    public List<String> tags = new ArrayList<>();
}
