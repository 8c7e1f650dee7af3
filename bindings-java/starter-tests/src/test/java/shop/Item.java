package shop;

import jakarta.persistence.AttributeConverter;
import jakarta.persistence.Convert;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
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

    public Size size;

    @Convert(converter = AsText.class)
    public Note note;

    @Convert(converter = PriceAsText.class)
    public Price price;

    /** Its {@code equals} sees only the currency. */
    public record Price(String text) {
        @Override
        public boolean equals(Object other) {
            return other instanceof Price price && text.regionMatches(0, price.text, 0, 3);
        }

        @Override
        public int hashCode() {
            return text.substring(0, 3).hashCode();
        }
    }

    public static class PriceAsText implements AttributeConverter<Price, String> {
        @Override
        public String convertToDatabaseColumn(Price price) {
            return price == null ? null : price.text;
        }

        @Override
        public Price convertToEntityAttribute(String text) {
            return text == null ? null : new Price(text);
        }
    }

    @Embeddable
    public static class Size {
        public Integer width;
    }

    /** It has no {@code equals}, like many values that are stored as JSON. Hibernate would compare a serializable one by its bytes. */
    public static class Note {
        public String text;

        Note(String text) {
            this.text = text;
        }
    }

    public static class AsText implements AttributeConverter<Note, String> {
        @Override
        public String convertToDatabaseColumn(Note note) {
            return note == null ? null : note.text;
        }

        @Override
        public Note convertToEntityAttribute(String text) {
            return text == null ? null : new Note(text);
        }
    }
}
