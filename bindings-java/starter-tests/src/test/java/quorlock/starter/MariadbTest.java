package quorlock.starter;

class MariadbTest extends TransactionTest {
    MariadbTest() {
        super("mysql", "mariadb");
    }
}
