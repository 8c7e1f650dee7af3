package programs;

import org.junit.jupiter.api.Tag;

@Tag("slow")
class MysqlProgramsTest extends ProgramsTest {
    MysqlProgramsTest() {
        super("mysql-9", "mysql", "REPEATABLE_READ");
    }
}
