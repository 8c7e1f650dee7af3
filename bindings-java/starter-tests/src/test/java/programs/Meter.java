package programs;

import jakarta.persistence.Access;
import jakarta.persistence.AccessType;
import jakarta.persistence.Basic;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import java.util.ArrayList;
import java.util.List;

/** {@link Enhancer} defines this class, so nothing may load it earlier. Tests use it through {@link Enhancer.Readings}. */
@Entity(name = "meter")
@Access(AccessType.PROPERTY)
public class Meter implements Enhancer.Readings {
    private Long id;
    private int total;
    private int visits;
    private String note;
    private List<String> tags = new ArrayList<>();

    @Id
    public Long getId() {
        return id;
    }

    public void setId(Long id) {
        this.id = id;
    }

    @Override
    public int getTotal() {
        return total;
    }

    @Override
    public void setTotal(int total) {
        this.total = total;
    }

    @Override
    public int getVisits() {
        return visits;
    }

    @Override
    public void setVisits(int visits) {
        this.visits = visits;
    }

    @Override
    @Basic(fetch = FetchType.LAZY)
    public String getNote() {
        return note;
    }

    public void setNote(String note) {
        this.note = note;
    }

    @Override
    @ElementCollection
    public List<String> getTags() {
        return tags;
    }

    public void setTags(List<String> tags) {
        this.tags = tags;
    }
}
