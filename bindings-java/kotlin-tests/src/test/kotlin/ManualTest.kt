import kotlin.io.path.readText
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import quorlock.Client
import quorlock.testbed.Manual
import quorlock.testbed.Testbed

class ManualTest {
    @Test
    fun theExamplesHoldTheirLocks() = Client.create("memory://kotlin").use { client ->
        assertEquals(3, train(client) { client.semaphore("gpu", 4).available() })
        assertEquals(1, report(client) { client.stats().holding().toInt() })
        assertEquals(0, client.stats().holding())
    }

    @Test
    fun aNarrowerExceptionTypeIsNotAmbiguous() = Client.create("memory://types").use { client ->
        assertEquals("job", client.lock("job").call<String, Exception> { it.name() })
        client.lock("job").run<RuntimeException> { assertTrue(it.held()) }
    }

    @Test
    fun runTakesAPermit() = Client.create("memory://run").use { client ->
        val gpu = client.semaphore("gpu", 4)
        var available = 0
        gpu.run<Throwable> { available = gpu.available() }
        assertEquals(3, available)
    }

    @Test
    fun runFollowsASchedule() = Client.create("memory://schedule").use { client ->
        var runs = 0
        repeat(2) { client.scheduled("report").cron("@yearly").tz("UTC").run<Throwable> { runs++ } }
        assertEquals(1, runs)
    }

    @Test
    fun theManualShowsTheExamples() {
        for (file in listOf("Example.kt", "Coroutines.kt")) {
            val example = Testbed.ROOT.resolve("bindings-java/kotlin-tests/src/test/kotlin/$file").readText()
            assertTrue(example in Manual.text(), file)
        }
    }
}
