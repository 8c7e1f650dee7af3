package quorlock.starter;

import org.junit.jupiter.api.Tag;

@Tag("slow")
class MysqlTest extends TransactionTest {
    MysqlTest() {
        super("mysql-9", "mysql");
    }
}
