package quorlock.starter;

class PostgresqlTest extends TransactionTest {
    PostgresqlTest() {
        super("postgresql", "postgresql");
    }
}
