package quorlock.tests;

import static quorlock.testbed.Await.until;

import com.sun.jdi.Bootstrap;
import com.sun.jdi.VirtualMachine;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import quorlock.Client;
import quorlock.Lease;

@Tag("slow")
class PauseTest extends ServerTest {
    private static final Duration SHORT_TTL = Duration.ofSeconds(3);

    /** Holds a lease until its input ends. */
    static final class Program {
        private Program() {}

        public static void main(String[] args) throws IOException {
            try (Client client = Client.create(args[0]); Lease lease = client.lock("job").ttl(SHORT_TTL).acquire()) {
                System.out.println("holding");
                System.in.readAllBytes();
                lease.confirm();
            }
        }
    }

    /** A debugger stops all Java threads, as a garbage collection does. */
    @Test
    void aLeaseIsRenewedWhileAllJavaThreadsAreStopped() throws Exception {
        List<String> debugging = List.of("-agentlib:jdwp=transport=dt_socket,server=y,suspend=n,address=127.0.0.1:0");
        try (Jvm jvm = Jvm.run(debugging, Program.class, url)) {
            VirtualMachine debugged = attach(jvm.awaitLine("Listening for transport dt_socket at address: "));
            jvm.awaitLine("holding");
            debugged.suspend();
            for (int renewal = 0; renewal < 4; renewal++) {
                awaitRenewal();
            }
            debugged.resume();
            debugged.dispose();
            jvm.process.getOutputStream().close();
            jvm.awaitExit(0);
        }
    }

    private void awaitRenewal() {
        AtomicLong previous = new AtomicLong();
        until("the lock is renewed", () -> {
            long remaining = Long.parseLong(testbed.ask("remaining 0 lock:{job}"));
            long before = previous.getAndSet(remaining);
            return before > 0 && remaining > before;
        });
    }

    private static VirtualMachine attach(String port) throws Exception {
        var connectors = Bootstrap.virtualMachineManager().attachingConnectors().stream();
        var connector = connectors.filter(it -> it.name().equals("com.sun.jdi.SocketAttach")).findFirst().orElseThrow();
        var arguments = connector.defaultArguments();
        arguments.get("hostname").setValue("127.0.0.1");
        arguments.get("port").setValue(port);
        return connector.attach(arguments);
    }
}
