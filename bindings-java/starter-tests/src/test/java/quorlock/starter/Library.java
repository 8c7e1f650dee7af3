package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;

import jakarta.persistence.EntityManager;
import jakarta.persistence.LockModeType;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.List;
import java.util.function.Function;
import org.apache.ibatis.annotations.Select;
import org.apache.ibatis.annotations.Update;
import org.jooq.DSLContext;
import org.jooq.SQLDialect;
import org.jooq.impl.DSL;
import org.mybatis.spring.SqlSessionFactoryBean;
import org.mybatis.spring.SqlSessionTemplate;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.RowMapperResultSetExtractor;
import org.springframework.jdbc.core.SimplePropertyRowMapper;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import shop.Purchase;
import shop.Wallet;

/** The same operations in each data access library. They join the thread's transaction. */
interface Library {
    List<Wallet> wallets(String condition);

    default Wallet wallet() {
        return wallets("id = 1").get(0);
    }

    /** Reads the first wallet with FOR UPDATE. */
    Wallet lockWallet();

    /** Like {@link #lockWallet}, after a lookup. */
    default Wallet lockAndReload(Wallet wallet) {
        return lockWallet();
    }

    /** Loads the purchase's wallet with a join. */
    Wallet walletOfPurchase();

    Purchase purchase();

    void save(Wallet wallet);

    /** Checks the version. */
    void save(Purchase purchase);

    default void charge(Wallet wallet) {
        wallet.balance -= 100;
        save(wallet);
    }

    default void pay(Purchase purchase) {
        purchase.payer = "us";
        save(purchase);
    }

    interface Mapper {
        @Select("${sql}")
        List<Wallet> wallets(String sql);

        @Select("${sql}")
        List<Purchase> purchases(String sql);

        @Update("${sql}")
        int update(String sql);
    }

    static List<Library> all(Instance app) throws Exception {
        JdbcTemplate jdbc = app.bean(JdbcTemplate.class);
        SqlSessionFactoryBean sessions = new SqlSessionFactoryBean();
        sessions.setDataSource(jdbc.getDataSource());
        sessions.getObject().getConfiguration().addMapper(Mapper.class);
        Mapper mapper = new SqlSessionTemplate(sessions.getObject()).getMapper(Mapper.class);
        // Spring Boot connects jOOQ through the same proxy.
        DSLContext jooq = DSL.using(new TransactionAwareDataSourceProxy(jdbc.getDataSource()), SQLDialect.DEFAULT);
        return List.of(
                new Hibernate(app.bean(EntityManager.class)),
                new WithSql("MyBatis", mapper::wallets, mapper::purchases, mapper::update),
                new WithSql("jOOQ", sql -> fetch(jooq, sql, Wallet.class), sql -> fetch(jooq, sql, Purchase.class), jooq::execute),
                new WithSql("JdbcTemplate", sql -> jdbc.query(sql, new SimplePropertyRowMapper<>(Wallet.class)),
                        sql -> jdbc.query(sql, new SimplePropertyRowMapper<>(Purchase.class)), jdbc::update));
    }

    record Hibernate(EntityManager entities) implements Library {
        @Override
        public List<Wallet> wallets(String condition) {
            return entities.createQuery("from Wallet where " + condition, Wallet.class).getResultList();
        }

        @Override
        public Wallet lockWallet() {
            return entities.find(Wallet.class, 1L, LockModeType.PESSIMISTIC_WRITE);
        }

        @Override
        public Wallet lockAndReload(Wallet wallet) {
            entities.refresh(wallet, LockModeType.PESSIMISTIC_WRITE);
            return wallet;
        }

        @Override
        public Wallet walletOfPurchase() {
            return entities.createQuery("from Purchase p join fetch p.wallet", Purchase.class).getSingleResult().wallet;
        }

        @Override
        public Purchase purchase() {
            return entities.find(Purchase.class, 1L);
        }

        @Override
        public void save(Wallet wallet) {}

        @Override
        public void save(Purchase purchase) {}

        @Override
        public String toString() {
            return "Hibernate";
        }
    }

    record WithSql(String name, Function<String, List<Wallet>> selectWallets, Function<String, List<Purchase>> selectPurchases,
            Function<String, Integer> update) implements Library {
        @Override
        public List<Wallet> wallets(String condition) {
            return selectWallets.apply("SELECT * FROM wallet WHERE " + condition);
        }

        @Override
        public Wallet lockWallet() {
            return wallets("id = 1 FOR UPDATE").get(0);
        }

        @Override
        public Wallet walletOfPurchase() {
            return selectWallets.apply("SELECT w.* FROM purchase p JOIN wallet w ON w.id = p.wallet_id").get(0);
        }

        @Override
        public Purchase purchase() {
            return selectPurchases.apply("SELECT id, version, payer FROM purchase").get(0);
        }

        @Override
        public void save(Wallet wallet) {
            assertEquals(1, update.apply("UPDATE wallet SET balance = %s, tier = '%s' WHERE id = %s".formatted(wallet.balance, wallet.tier, wallet.id)));
        }

        @Override
        public void save(Purchase purchase) {
            if (update.apply("UPDATE purchase SET payer = '%s', version = version + 1 WHERE version = %s".formatted(purchase.payer, purchase.version)) == 0) {
                throw new OptimisticLockingFailureException("the purchase has changed");
            }
        }

        @Override
        public String toString() {
            return name;
        }
    }

    /** jOOQ maps a class with JPA annotations only through an extension. */
    private static <T> List<T> fetch(DSLContext jooq, String sql, Class<T> type) {
        try (ResultSet rows = jooq.fetch(sql).intoResultSet()) {
            return new RowMapperResultSetExtractor<>(new SimplePropertyRowMapper<>(type)).extractData(rows);
        } catch (SQLException error) {
            throw new AssertionError(error);
        }
    }
}
