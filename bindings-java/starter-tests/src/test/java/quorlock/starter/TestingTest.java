package quorlock.starter;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.mockito.ArgumentMatchers.any;
import static org.mockito.ArgumentMatchers.anyString;
import static org.mockito.Mockito.doThrow;
import static org.mockito.Mockito.spy;
import static org.mockito.Mockito.verify;
import static org.mockito.Mockito.when;

import java.nio.file.Path;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.bean.override.mockito.MockitoBean;
import org.springframework.test.context.bean.override.mockito.MockitoSpyBean;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionTemplate;
import quorlock.Client;
import quorlock.InvalidArgumentException;
import quorlock.Lease;
import quorlock.spring.boot.CurrentLease;
import quorlock.spring.boot.WithLock;
import shop.Item;
import shop.Items;
import shop.Shop;
import shop.Stock;
import shop.Work;

/** An application's own tests, written as the guide says. Spring Boot supplies an in-memory H2 database. */
@SpringBootTest(classes = {Shop.class, TestingTest.Mail.class, TestingTest.Imports.class}, webEnvironment = SpringBootTest.WebEnvironment.NONE,
        properties = {"quorlock.fence.create-table=true", "quorlock.fence.idle-timeout=3s",
            "quorlock.ttl=5m", "quorlock.server-timeout=1m"})
@DirtiesContext
@ExtendWith(OutputCaptureExtension.class)
@SuppressWarnings("try")
class TestingTest {
    static class Mail {
        @WithLock(name = "'mail/' + #item.id")
        public String send(Item item) {
            return "sent";
        }
    }

    static class Imports {
        @WithLock(name = "#name")
        public Lease run(String name) {
            return CurrentLease.get();
        }
    }

    @MockitoBean
    Mail mail;

    @MockitoSpyBean
    Imports imports;

    @MockitoSpyBean
    Work work;

    @MockitoSpyBean
    Items items;

    @Autowired
    Stock stock;

    @Autowired
    Client client;

    @DynamicPropertySource
    static void locks(DynamicPropertyRegistry properties) {
        properties.add("quorlock.url", () -> "memory://test");
    }

    @Test
    void aLockedServiceCanBeMocked() {
        when(mail.send(any())).thenReturn("mocked");
        assertEquals("mocked", mail.send(new Item()));
    }

    @Test
    void aSpyCanBeStubbedAndVerifiedWithMatchers() {
        doThrow(new ArithmeticException()).when(work).fencedAll(any(), any());
        doThrow(new ArithmeticException()).when(imports).run(anyString());
        assertThrows(ArithmeticException.class, () -> work.fencedAll(List.of("a"), () -> {}));
        assertThrows(ArithmeticException.class, () -> imports.run("a"));
        verify(work).fencedAll(any(), any());
        verify(imports).run(any());
    }

    @Test
    void aSpysRealMethodsStayProtected() {
        work.fenced(() -> assertTrue(client.inspect("stock/1").held()));
        assertThrows(InvalidArgumentException.class, () -> imports.run(null));
        assertThrows(IllegalTransactionStateException.class, () -> work.fencedWithoutTransaction(() -> {}));
        Contexts.assertFails(Contexts.inMemory().withInitializer(context -> {
            ((GenericApplicationContext) context).registerBean("mail", Mail.class, Mail::new);
            context.getBeanFactory().registerSingleton("mail", spy(new Mail()));
        }), "created before Spring could proxy it");
    }

    @Test
    @Transactional
    void aTestThatRollsBackRunsFencedMethodsOnH2WithOneWarning(CapturedOutput log) {
        Item item = items.saveAndFlush(new Item());
        stock.decrease(item.id, 1);
        stock.decrease(item.id, 2);
        items.restock(item.id);
        assertEquals(-2, item.quantity);
        assertEquals(1, log.getAll().lines().filter(line -> line.contains("Stock.decrease takes its lock, but is not fenced")).count());
    }

    @Test
    @Transactional
    void aLoadedEntityIsUpdatedOnH2Too(@Autowired JdbcTemplate jdbc) {
        jdbc.update("INSERT INTO item (id, quantity) VALUES (1, 100)");
        Item item = items.findById(1L).orElseThrow();
        jdbc.update("UPDATE item SET quantity = 50");
        stock.decrease(item.id, 1);
        assertEquals(49, item.quantity);
    }

    @Test
    void h2InAFileIsRefused(@TempDir Path folder) {
        DataSource file = new DriverManagerDataSource("jdbc:h2:" + folder.resolve("shop"));
        ApplicationContextRunner runner = Contexts.inMemory().withBean("dataSource", DataSource.class, () -> file).withBean(Work.class);
        Contexts.assertFails(runner.withPropertyValues("quorlock.fence.create-table=true"), "h2");
        runner.run(context -> assertThrows(InvalidArgumentException.class, () -> new TransactionTemplate(new DataSourceTransactionManager(file))
                .executeWithoutResult(status -> context.getBean(Work.class).fenced(() -> {}))));
    }

    @Test
    void aBoundLeaseIsCurrentOnlyOutsideInterceptedMethods() {
        try (Lease lease = client.lock("import").acquire(); var current = CurrentLease.bind(lease)) {
            assertEquals("own", imports.run("own").name());
            assertSame(lease, new Imports().run("own"));
        }
        Contexts.assertContains(assertThrows(IllegalStateException.class, CurrentLease::get).getMessage(), "CurrentLease.bind");
        assertThrows(InvalidArgumentException.class, () -> CurrentLease.bind(null));
    }
}
