package programs;

import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.TestInstance;
import org.springframework.context.ConfigurableApplicationContext;
import quorlock.testbed.Jdbc;
import quorlock.testbed.Testbed;

/** Runs every program on one database, at one isolation level. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
abstract class ProgramsTest {
    private final Testbed database;
    private final ConfigurableApplicationContext application;
    private final boolean hasSnapshots;

    ProgramsTest(String server, String driver, String isolation) {
        database = new Testbed(server);
        application = Application.start(Jdbc.url(driver, database.ask("servers 1")), isolation);
        hasSnapshots = isolation.equals("REPEATABLE_READ");
    }

    @AfterAll
    void stop() {
        application.close();
        database.close();
    }

    @Nested
    class Reads extends EarlierReads {
        Reads() {
            super(application, hasSnapshots);
        }
    }

    @Nested
    class Releases extends EarlyReleases {
        Releases() {
            super(application);
        }
    }

    @Nested
    class Mappings extends UnusualMappings {
        Mappings() {
            super(application);
        }
    }
}
