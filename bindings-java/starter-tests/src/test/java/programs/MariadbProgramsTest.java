package programs;

import org.junit.jupiter.api.Tag;

@Tag("slow")
class MariadbProgramsTest extends ProgramsTest {
    MariadbProgramsTest() {
        super("mysql", "mariadb", "READ_COMMITTED");
    }
}
