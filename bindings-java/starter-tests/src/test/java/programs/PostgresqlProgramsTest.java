package programs;


class PostgresqlProgramsTest extends ProgramsTest {
    PostgresqlProgramsTest() {
        super("postgresql", "postgresql", "READ_COMMITTED");
    }
}
