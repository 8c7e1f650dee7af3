import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

/** Drives Curator's InterProcessMutex with commands from standard input. The arguments are the connection string, the login and the path. */
public class CuratorLock {
    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.builder()
            .connectString(arguments[0])
            .authorization("digest", arguments[1].getBytes())
            .ensembleTracker(false)
            .retryPolicy(new RetryForever(100))
            .build();
        client.start();
        InterProcessMutex lock = new InterProcessMutex(client, arguments[2]);
        for (Scanner commands = new Scanner(System.in); commands.hasNext();) {
            switch (commands.next()) {
                case "try" -> System.out.println(lock.acquire(0, TimeUnit.SECONDS) ? "held" : "busy");
                case "acquire" -> {
                    System.out.println("waiting");
                    lock.acquire();
                    System.out.println("held");
                }
                default -> {
                    lock.release();
                    System.out.println("released");
                }
            }
        }
        System.exit(0);
    }
}
