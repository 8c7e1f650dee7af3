package programs;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.persistence.EntityManagerFactory;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.hibernate.Hibernate;
import org.hibernate.SessionFactory;
import org.hibernate.engine.spi.SelfDirtinessTracker;
import org.hibernate.stat.Statistics;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;
import programs.Fleet.Contract;
import programs.Fleet.Depot;
import programs.Fleet.Driver;
import programs.Fleet.Fare;
import programs.Fleet.Gate;
import programs.Fleet.Leg;
import programs.Fleet.LegKey;
import programs.Fleet.Office;
import programs.Fleet.Permit;
import programs.Fleet.Person;
import programs.Fleet.Place;
import programs.Fleet.Plate;
import programs.Fleet.Secret;
import programs.Fleet.Summary;
import programs.Fleet.Tariff;
import programs.Fleet.Ticket;
import programs.Fleet.Trailer;
import programs.Fleet.Truck;
import programs.Fleet.Vehicle;
import quorlock.ConflictException;

/** Each mapping is updated in place, or is a conflict. Every test loads an entity with open-in-view, lets a rival write, and takes the lock. */
abstract class UnusualMappings extends Programs {
    UnusualMappings(ConfigurableApplicationContext context) {
        super(context);
    }

    @BeforeEach
    void fill() {
        meanwhile("UPDATE tariff SET successor_id = NULL");
        meanwhile(Stream.of("depot_refill", "depot_stops", "depot_doors", "depot_shifts", "depot_slots", "ramp", "depot", "leg", "ticket", "truck", "vehicle",
                "permit", "person", "trailer", "contract", "tariff", "summary", "secret", "fare", "meter_tags", "meter")
                .map(table -> "DELETE FROM " + table).toArray(String[]::new));
        meanwhile("INSERT INTO vehicle (id, trips) VALUES (1, 0), (2, 0)", "INSERT INTO truck (id, cargo) VALUES (1, 0)",
                "INSERT INTO person (dtype, id, name, hours) VALUES ('driver', 1, 'Ada', 0), ('person', 2, 'Bo', NULL)",
                "INSERT INTO depot (id, trips, fuel, checks, width, height) VALUES (1, 0, 10, 0, 3, 4)",
                "INSERT INTO depot_refill (depot_id, refills) VALUES (1, 5)",
                "INSERT INTO depot_stops (depot_id, stops_order, stops) VALUES (1, 0, 'a'), (1, 1, 'b')",
                "INSERT INTO depot_doors (depot_id, doors_key, width, height) VALUES (1, 'front', 1, 2)",
                "INSERT INTO depot_shifts (depot_id, shifts_key, shifts) VALUES (1, 1, 8)",
                "INSERT INTO depot_slots (depot_id, slots_order, slots) VALUES (1, 0, 7)",
                "INSERT INTO trailer (id, trips, cargo) VALUES (1, 0, 0)", "INSERT INTO meter (id, total, visits, note) VALUES (1, 0, 0, 'old')");
        context.getBean(EntityManagerFactory.class).getCache().evictAll();
    }

    private void locked(Runnable body) {
        work.plain(1, null, () -> {
            body.run();
            return null;
        });
    }

    private void assertConflict(String reason) {
        String message = assertThrows(ConflictException.class, () -> locked(() -> {})).getMessage();
        assertTrue(message.contains(reason), message);
    }

    /** On MySQL too, such a caller may be joined. */
    private void atReadCommitted(Runnable body) {
        TransactionTemplate template = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
        template.setIsolationLevel(TransactionDefinition.ISOLATION_READ_COMMITTED);
        template.executeWithoutResult(status -> body.run());
    }

    private Statistics statistics() {
        Statistics statistics = context.getBean(EntityManagerFactory.class).unwrap(SessionFactory.class).getStatistics();
        statistics.clear();
        return statistics;
    }

    private Depot depot() {
        return entities.find(Depot.class, 1L);
    }

    @Test
    void subclassesAreUpdatedInEachOfTheirTables() {
        request(() -> {
            List<Vehicle> vehicles = entities.createQuery("from vehicle order by id", Vehicle.class).getResultList();
            Driver driver = (Driver) entities.find(Person.class, 1L);
            meanwhile("UPDATE vehicle SET trips = 1", "UPDATE truck SET cargo = 2", "UPDATE person SET hours = 3");
            locked(() -> ((Truck) vehicles.get(0)).cargo += vehicles.get(0).trips + vehicles.get(1).trips + driver.hours);
        });
        assertEquals(7, number("SELECT cargo FROM truck"));
    }

    @Test
    void aDetachedArgumentIsMergedUnlessItsRowHasChanged() {
        meanwhile("INSERT INTO ticket (line, seat, sales) VALUES (1, 1, 0)", "INSERT INTO leg (vehicle_id, leg, sales) VALUES (1, 1, 0)",
                "INSERT INTO contract (id, trips) VALUES (1, 0)", "INSERT INTO tariff (id, price) VALUES (1, 0)",
                "INSERT INTO secret (id, trips, code) VALUES (1, 0, 'abc')", "UPDATE depot SET plate = 'B 1', keeper_id = 1, manager_id = 1");
        assertMergedUntil("UPDATE truck SET cargo = 1", Vehicle.class, 1L);
        assertMergedUntil("UPDATE person SET hours = 1", Person.class, 1L);
        assertMergedUntil("UPDATE ticket SET sales = 1", Ticket.class, new Place(1, 1));
        assertMergedUntil("UPDATE leg SET sales = 1", Leg.class, new LegKey(1L, 1));
        assertMergedUntil("UPDATE depot SET plate = 'B 2'", Depot.class, 1L);
        assertMergedUntil("UPDATE depot SET height = 5", Depot.class, 1L);
        assertMergedUntil("UPDATE depot SET manager_id = 2", Depot.class, 1L);
        assertMergedUntil("UPDATE contract SET trips = 1", Contract.class, 1L);
        assertMergedUntil("UPDATE tariff SET price = 1", Tariff.class, 1L);
        assertMergedUntil("UPDATE secret SET trips = 1", Secret.class, 1L);
        assertMergedUntil("UPDATE meter SET total = 1", Enhancer.defineMeter(), 1L);
    }

    private void assertMergedUntil(String change, Class<?> type, Object id) {
        Application.Argument entity = (Application.Argument) entities.find(type, id);
        Runnable merge = () -> work.with(entity, () -> entities.merge(entity));
        merge.run();
        merge.run();
        meanwhile(change);
        context.getBean(EntityManagerFactory.class).getCache().evictAll();
        assertThrows(ConflictException.class, merge::run, change);
    }

    @Test
    void aChangeOfClassIsAConflict() {
        request(() -> {
            entities.find(Person.class, 2L);
            meanwhile("UPDATE person SET dtype = 'driver'");
            assertConflict("has been deleted");
        });
    }

    @Test
    void entitiesWithCompositeKeysAreUpdated() {
        meanwhile("INSERT INTO ticket (line, seat, sales) VALUES (1, 1, 0), (1, 2, 0)", "INSERT INTO leg (vehicle_id, leg, sales) VALUES (1, 1, 0)");
        request(() -> {
            assertEquals(2, entities.createQuery("from ticket", Ticket.class).getResultList().size());
            Leg leg = entities.find(Leg.class, new LegKey(1L, 1));
            meanwhile("UPDATE ticket SET sales = 1", "UPDATE leg SET sales = 1");
            locked(() -> {
                entities.find(Ticket.class, new Place(1, 2)).sales++;
                leg.sales++;
            });
            assertSame(entities.find(Vehicle.class, 1L), leg.vehicle);
        });
        assertEquals(List.of(3, 2), List.of(number("SELECT sum(sales) FROM ticket"), number("SELECT sales FROM leg")));
    }

    @Test
    void aConvertedValueAndALargeObjectAreUpdatedEvenWithoutATransaction() {
        work.transaction(() -> {
            depot().plate = new Plate("old");
            depot().report = "old";
        });
        request(() -> {
            Depot depot = work.plain(2, null, this::depot);
            start(() -> work.transaction(() -> {
                depot().plate = new Plate("new");
                depot().report = "new";
            })).join();
            work.facade(1, () -> assertEquals(List.of("new", "new"), List.of(depot.plate.text, depot.report)));
        });
    }

    @Test
    void anEmbeddedObjectKeepsItsIdentityItsCollectionAndTheProgramsChange() {
        request(() -> {
            Fleet.Tank tank = depot().tank;
            tank.checks++;
            tank.refills.add(6);
            meanwhile("UPDATE depot SET fuel = 9, width = 5");
            locked(() -> tank.fuel--);
            assertEquals(new Gate(5, 4), depot().gate);
        });
        assertEquals(List.of(8, 1, 11), List.of(number("SELECT fuel FROM depot"), number("SELECT checks FROM depot"), number("SELECT sum(refills) FROM depot_refill")));
    }

    @Test
    void aNewAssociationRefersToTheProgramsOwnEntityAndIsNotWrittenBack() {
        request(() -> {
            Depot depot = depot();
            Person known = entities.find(Person.class, 2L);
            meanwhile("UPDATE depot SET keeper_id = 1, desks = 2, manager_id = 2", "INSERT INTO permit (id, holder_id) VALUES (1, 2)");
            Statistics statistics = statistics();
            locked(() -> {});
            assertEquals("Ada", depot.keeper.name);
            assertTrue(entities.contains(depot.keeper));
            assertSame(known, depot.office.manager);
            assertSame(known, known.permit.holder);
            assertEquals(0, statistics.getEntityUpdateCount());
        });
    }

    @Test
    void theCallersOwnWritesAreNoConflict() {
        atReadCommitted(() -> {
            Permit permit = new Permit();
            permit.id = 1L;
            permit.holder = entities.find(Person.class, 1L);
            permit.holder.permit = permit;
            entities.persist(permit);
            Depot depot = new Depot();
            depot.id = 2L;
            depot.office = new Office();
            depot.seen = Instant.ofEpochSecond(1000, 123456789);
            depot.stops.add("a");
            depot.ramps.add(new Fleet.Ramp());
            entities.persist(depot);
            depot().stops = new ArrayList<>(List.of("c"));
            entities.flush();
            depot.seen = Instant.ofEpochSecond(2000);
            locked(() -> depot.office.desks = 1);
            assertEquals(Instant.ofEpochSecond(2000), depot.seen);
        });
        assertEquals(1, number("SELECT desks FROM depot WHERE id = 2"));
    }

    @Test
    void aFlushOfOtherColumnsDoesNotHideAConflict() {
        assertThrows(ConflictException.class, () -> atReadCommitted(() -> {
            Trailer trailer = entities.find(Trailer.class, 1L);
            meanwhile("UPDATE trailer SET cargo = 1");
            trailer.trips++;
            entities.flush();
            trailer.cargo++;
            locked(() -> {});
        }));
    }

    @ParameterizedTest
    @ValueSource(strings = {
        "INSERT INTO depot_refill (depot_id, refills) VALUES (1, 5)",
        "UPDATE depot_stops SET stops = CASE stops WHEN 'a' THEN 'b' ELSE 'a' END",
        "UPDATE depot_doors SET height = 3",
        "UPDATE depot_shifts SET shifts_key = 2",
        "UPDATE depot_slots SET slots = 8"
    })
    void aLoadedCollectionIsAConflictOnlyIfItDiffers(String change) {
        request(() -> {
            Depot depot = depot();
            List.of(depot.tank.refills, depot.stops, depot.doors, depot.shifts).forEach(Hibernate::initialize);
            meanwhile("UPDATE depot SET trips = 1");
            locked(() -> assertEquals(1, depot.trips));
            meanwhile(change);
            assertConflict("has other elements");
        });
    }

    @Test
    void aConflictChangesNoEntity() {
        request(() -> {
            Vehicle vehicle = entities.find(Vehicle.class, 2L);
            depot().trips++;
            meanwhile("UPDATE vehicle SET trips = 1", "UPDATE depot SET trips = 1");
            assertThrows(ConflictException.class, () -> work.facade(1, () -> {}));
            assertEquals(0, vehicle.trips);
        });
    }

    @Test
    void optimisticLockingWithoutAVersionIsNotDefeated() {
        meanwhile("INSERT INTO contract (id, trips) VALUES (1, 0)");
        request(() -> {
            entities.find(Contract.class, 1L);
            meanwhile("UPDATE contract SET trips = 1");
            assertConflict("Contract.trips has changed");
        });
    }

    @Test
    void anImmutableEntityIsUpdated() {
        meanwhile("INSERT INTO summary (id, trips) VALUES (1, 0)");
        request(() -> {
            Summary summary = entities.find(Summary.class, 1L);
            meanwhile("UPDATE summary SET trips = 1");
            locked(() -> assertEquals(1, summary.trips));
        });
    }

    @Test
    void aCallbackThatRewritesAColumnDoesNotRunTwice() {
        meanwhile("INSERT INTO secret (id, trips, code) VALUES (1, 0, 'abc')");
        request(() -> {
            Secret secret = entities.find(Secret.class, 1L);
            work.facade(1, () -> assertEquals("cba", secret.code));
            meanwhile("UPDATE secret SET trips = 1");
            assertConflict("Secret.trips has changed");
        });
    }

    @Test
    void aCallbackThatRemembersAColumnDoesNotSeeAnUnflushedChange() {
        meanwhile("INSERT INTO fare (id, trips, zone, state) VALUES (1, 0, 0, 'new')");
        request(() -> {
            Fare fare = entities.find(Fare.class, 1L);
            fare.zone = 2;
            meanwhile("UPDATE fare SET trips = 1");
            locked(() -> assertEquals(List.of(1, 2), List.of(fare.trips, fare.zone)));
            fare.state = "paid";
            meanwhile("UPDATE fare SET trips = 2");
            assertConflict("@PostLoad");
            assertEquals("new", fare.loadedState);
        });
    }

    @Test
    void aCallbackDoesNotOverwriteATransientValue() {
        meanwhile("INSERT INTO fare (id, trips, zone, state) VALUES (1, 0, 0, 'new')");
        request(() -> {
            Fare fare = entities.find(Fare.class, 1L);
            atReadCommitted(() -> {
                fare.state = "paid";
                fare.amount = new BigDecimal("1.005");
                entities.flush();
                locked(() -> assertEquals("new", fare.loadedState, "rounding alone runs no callback"));
            });
            meanwhile("UPDATE fare SET trips = 1");
            assertConflict("@PostLoad");
            assertEquals("new", fare.loadedState);
        });
    }

    @Test
    void aValueThatTheDatabaseHasRoundedOrPaddedIsNoConflict() {
        meanwhile("INSERT INTO fare (id, trips, zone, state) VALUES (1, 0, 0, 'new')");
        atReadCommitted(() -> {
            Fare fare = entities.find(Fare.class, 1L);
            fare.amount = new BigDecimal("1.005");
            fare.line = "a";
            entities.flush();
            fare.amount = new BigDecimal("2.50");
            fare.line = "b";
            locked(() -> fare.trips++);
        });
        assertEquals(251, number("SELECT amount * 100 + trips FROM fare WHERE line = 'b'"));
    }

    @Test
    void anEntityFromTheSecondLevelCacheIsUpdatedFromTheDatabase() {
        meanwhile("INSERT INTO tariff (id, price) VALUES (1, 1), (2, 1)");
        work.transaction(() -> List.of(1L, 2L).forEach(id -> entities.find(Tariff.class, id)));
        meanwhile("UPDATE tariff SET price = 2", "UPDATE tariff SET successor_id = 2 WHERE id = 1");
        request(() -> {
            Tariff tariff = entities.find(Tariff.class, 1L);
            assertEquals(1, tariff.price, "the cache has answered");
            locked(() -> tariff.price += tariff.successor.price);
        });
        assertEquals(4, number("SELECT price FROM tariff WHERE id = 1"));
    }

    private Enhancer.Readings meter() {
        Object meter = entities.find(Enhancer.defineMeter(), 1L);
        assertInstanceOf(SelfDirtinessTracker.class, meter);
        return (Enhancer.Readings) meter;
    }

    @Test
    void anEnhancedEntityWritesOnlyTheProgramsChanges() {
        request(() -> {
            Enhancer.Readings meter = meter();
            meanwhile("UPDATE meter SET total = 1");
            Statistics statistics = statistics();
            locked(() -> assertEquals(1, meter.getTotal()));
            assertEquals(0, statistics.getEntityUpdateCount());
            assertFalse(Hibernate.isPropertyInitialized(meter, "note"));
            meter.setVisits(meter.getVisits() + 1);
            meanwhile("UPDATE meter SET total = 2");
            locked(() -> {});
        });
        assertEquals(3, number("SELECT total + visits FROM meter"));
    }

    @Test
    void theLazyAttributesOfAnEnhancedEntityCountOnceTheyAreLoaded() {
        request(() -> {
            Enhancer.Readings meter = meter();
            assertEquals(List.of("old", 0), List.of(meter.getNote(), meter.getTags().size()));
            meanwhile("UPDATE meter SET note = 'new'");
            locked(() -> assertEquals("new", meter.getNote()));
            meanwhile("INSERT INTO meter_tags (meter_id, tags) VALUES (1, 'a')");
            assertConflict("Meter.tags has other elements");
        });
    }

    @Test
    void aCallWithNothingLoadedSendsNoQueryAndOneWithManyEntitiesSendsOneForEachType() {
        request(() -> {
            entities.getReference(Trailer.class, 1L);
            Application.Statements.SENT.clear();
            locked(() -> {});
            assertEquals(List.of(), Application.Statements.SENT);
            var meter = (Enhancer.Readings) entities.getReference(Enhancer.defineMeter(), 1L);
            meanwhile("UPDATE meter SET total = 1");
            work.facade(1, () -> assertEquals(List.of(), Application.Statements.SENT));
            assertEquals(1, meter.getTotal());
        });
        meanwhile("INSERT INTO trailer (id, trips, cargo) VALUES (2, 0, 0), (3, 0, 0)");
        request(() -> {
            assertEquals(3, entities.createQuery("from trailer", Trailer.class).getResultList().size());
            Application.Statements.SENT.clear();
            locked(() -> {});
            assertEquals(1, Application.Statements.SENT.size());
        });
    }
}
