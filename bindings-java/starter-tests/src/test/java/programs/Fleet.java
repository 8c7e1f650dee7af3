package programs;

import jakarta.persistence.AttributeConverter;
import jakarta.persistence.Cacheable;
import jakarta.persistence.CascadeType;
import jakarta.persistence.CollectionTable;
import jakarta.persistence.Column;
import jakarta.persistence.Convert;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Embedded;
import jakarta.persistence.EmbeddedId;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.IdClass;
import jakarta.persistence.Inheritance;
import jakarta.persistence.InheritanceType;
import jakarta.persistence.JoinColumn;
import jakarta.persistence.Lob;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import jakarta.persistence.OneToOne;
import jakarta.persistence.OrderColumn;
import jakarta.persistence.PostLoad;
import jakarta.persistence.Transient;
import java.io.Serializable;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.hibernate.annotations.Cache;
import org.hibernate.annotations.CacheConcurrencyStrategy;
import org.hibernate.annotations.DynamicUpdate;
import org.hibernate.annotations.Immutable;
import org.hibernate.annotations.OptimisticLockType;
import org.hibernate.annotations.OptimisticLocking;
import programs.Application.Argument;

/** The entities of {@link UnusualMappings}. */
final class Fleet {
    private Fleet() {}

    @Entity(name = "vehicle")
    @Inheritance(strategy = InheritanceType.JOINED)
    static class Vehicle implements Argument {
        @Id Long id;
        int trips;
    }

    @Entity(name = "truck")
    static class Truck extends Vehicle {
        int cargo;
    }

    @Entity(name = "person")
    static class Person implements Argument {
        @Id Long id;
        String name;
        @OneToOne(mappedBy = "holder") Permit permit;
    }

    @Entity(name = "driver")
    static class Driver extends Person {
        Integer hours;
    }

    @Entity(name = "permit")
    static class Permit implements Argument {
        @Id Long id;
        @OneToOne Person holder;
    }

    @Embeddable
    record Place(int line, int seat) implements Serializable {}

    @Entity(name = "ticket")
    static class Ticket implements Argument {
        @EmbeddedId Place place;
        int sales;
    }

    record LegKey(Long vehicle, int leg) implements Serializable {}

    @Entity(name = "leg")
    @IdClass(LegKey.class)
    static class Leg implements Argument {
        @Id @ManyToOne Vehicle vehicle;
        @Id int leg;
        int sales;
    }

    /** It has no {@code equals}. */
    static class Plate {
        final String text;

        Plate(String text) {
            this.text = text;
        }
    }

    static class PlateAsText implements AttributeConverter<Plate, String> {
        @Override
        public String convertToDatabaseColumn(Plate plate) {
            return plate == null ? null : plate.text;
        }

        @Override
        public Plate convertToEntityAttribute(String text) {
            return text == null ? null : new Plate(text);
        }
    }

    @Embeddable
    static class Tank {
        Integer fuel;
        Integer checks;
        @ElementCollection @CollectionTable(name = "depot_refill") List<Integer> refills = new ArrayList<>();
    }

    @Embeddable
    record Gate(Integer width, Integer height) {}

    @Embeddable
    static class Office {
        Integer desks;
        @ManyToOne Person manager;
    }

    @Entity(name = "depot")
    static class Depot implements Argument {
        @Id Long id;
        int trips;
        Instant seen;
        @Lob String report;
        @Convert(converter = PlateAsText.class) Plate plate;
        @Embedded Tank tank;
        @Embedded Gate gate;
        @Embedded Office office;
        @ManyToOne Person keeper;
        @ElementCollection @OrderColumn List<String> stops = new ArrayList<>();
        @ElementCollection Map<String, Gate> doors = new HashMap<>();
        @ElementCollection Map<Person, Integer> shifts = new HashMap<>();
        @ElementCollection @OrderColumn int[] slots;
        @OneToMany(cascade = CascadeType.ALL) @JoinColumn(name = "depot_id", nullable = false) @OrderColumn List<Ramp> ramps = new ArrayList<>();
    }

    @Entity(name = "ramp")
    static class Ramp implements Argument {
        @Id long id;
    }

    @Entity(name = "trailer")
    @DynamicUpdate
    static class Trailer implements Argument {
        @Id Long id;
        int trips;
        int cargo;
    }

    @Entity(name = "contract")
    @DynamicUpdate
    @OptimisticLocking(type = OptimisticLockType.ALL)
    static class Contract implements Argument {
        @Id Long id;
        int trips;
    }

    @Entity(name = "tariff")
    @Cacheable
    @Cache(usage = CacheConcurrencyStrategy.READ_WRITE)
    static class Tariff implements Argument {
        @Id Long id;
        int price;
        @ManyToOne Tariff successor;
    }

    @Entity(name = "summary")
    @Immutable
    static class Summary implements Argument {
        @Id Long id;
        int trips;
    }

    @Entity(name = "secret")
    static class Secret implements Argument {
        @Id Long id;
        int trips;
        String code;

        @PostLoad
        void decrypt() {
            code = new StringBuilder(code).reverse().toString();
        }
    }

    @Entity(name = "fare")
    static class Fare implements Argument {
        @Id Long id;
        int trips;
        int zone;
        String state;
        @Column(precision = 8, scale = 2) BigDecimal amount;
        @Column(columnDefinition = "char(4)") String line;
        @Transient String loadedState;

        @PostLoad
        void remember() {
            loadedState = state;
        }
    }
}
