package example;

import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Service;
import quorlock.shedlock.QuorlockLockProvider;

@Service
public class Reports {
    private final QuorlockLockProvider locks;
    private final Store store;

    Reports(QuorlockLockProvider locks, Store store) {
        this.locks = locks;
        this.store = store;
    }

    @Scheduled(cron = "${report.cron}")
    @SchedulerLock(name = "report", lockAtMostFor = "10m", lockAtLeastFor = "5m")
    public void report() {
        store.write("report", locks.fence("report"));
    }
}
