import java.nio.file.Path
import java.time.Duration
import kotlin.io.path.readText
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import quorlock.Client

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
    fun kotlinsOwnRunTakesNoPermit() = Client.create("memory://run").use { client ->
        assertEquals(4, client.semaphore("gpu", 4).run { available() })
    }

    @Test
    fun kotlinsOwnRunIgnoresASchedule() = Client.create("memory://schedule").use { client ->
        assertEquals(2, (1..2).sumOf { client.scheduled("report").every(Duration.ofDays(1)).run { 1 } })
    }

    @Test
    fun theManualShowsTheExamples() {
        val root = Path.of(System.getProperty("quorlock.root"))
        for ((file, page) in listOf("Example.kt" to "java.md", "Coroutines.kt" to "reference/java.md")) {
            val example = root.resolve("bindings-java/kotlin-tests/src/test/kotlin/$file").readText()
            assertTrue(example in root.resolve("docs/$page").readText(), file)
        }
    }
}
