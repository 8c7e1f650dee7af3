import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertThrows
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.CsvSource
import org.springframework.beans.factory.BeanCreationException
import org.springframework.beans.factory.annotation.Autowired
import org.springframework.context.annotation.AnnotationConfigApplicationContext
import org.springframework.context.annotation.Lazy
import org.springframework.core.env.MapPropertySource
import quorlock.spring.boot.CurrentLease
import quorlock.spring.boot.QuorlockAutoConfiguration
import quorlock.spring.boot.WithLock

/** The starter finds calls on `this` in the bytecode of Kotlin's compiler. The classes are open, as the kotlin-spring plugin makes them. */
class SelfCallTest {
    open class Stock {
        @WithLock(name = "'stock/' + #p0")
        open fun decrease(id: Long, quantity: Int = 1) = CurrentLease.get().ensureHeld()
    }

    open class Direct : Stock() {
        open fun run() = decrease(1, 1)
    }

    open class DefaultArgument : Stock() {
        open fun run() = decrease(1)
    }

    open class InlineLambda : Stock() {
        open fun run(ids: List<Long>) = with(this) { ids.forEach { decrease(it, 1) } }
    }

    open class Lambda : Stock() {
        open fun run(ids: Sequence<Long>) = ids.map { sell(it) }.count()

        private fun sell(id: Long) = decrease(id, 1)
    }

    open class Reference : Stock() {
        open fun run(): (Long, Int) -> Unit = this::decrease
    }

    open class AdaptedReference : Stock() {
        open fun run(ids: Sequence<Long>) = ids.map(::decrease).count()
    }

    open class PrivateReference : Stock() {
        open fun run(ids: Sequence<Long>) = ids.map(::sell).count()

        private fun sell(id: Long) = decrease(id, 1)
    }

    interface Sales<T> {
        fun sell(id: T)

        fun sellAll(ids: List<T>) = ids.forEach { sell(it) }
    }

    open class DefaultMethod : Sales<Long> {
        @WithLock(name = "'stock/' + #p0")
        override fun sell(id: Long) {}
    }

    interface Handler<T> {
        fun handle(id: T)
    }

    open class Correct : Stock(), Handler<Long> {
        @Autowired
        @Lazy
        open lateinit var self: Correct

        open fun run() {
            self.decrease(1)
            assertEquals(1, sequenceOf(1L).map(self::decrease).count())
            with(self) { decrease(1, 1) }
            (self as Handler<Long>).handle(1)
        }

        @WithLock(name = "'stock/' + #p0")
        override fun handle(id: Long) {
            assertEquals(1, sequenceOf(id).map(::decrease).count())
        }
    }

    private fun start(bean: Class<*>) = AnnotationConfigApplicationContext().apply {
        environment.propertySources.addFirst(MapPropertySource("test", mapOf("quorlock.url" to "memory://kotlin", "quorlock.ttl" to "5m", "quorlock.server-timeout" to "1m")))
        register(QuorlockAutoConfiguration::class.java, bean)
        refresh()
    }

    @ParameterizedTest
    @CsvSource(
        "Direct, Direct.run calls Stock.decrease",
        "DefaultArgument, DefaultArgument.run calls Stock.decrease",
        "InlineLambda, InlineLambda.run calls Stock.decrease",
        "Lambda, Lambda.run calls Stock.decrease",
        "Reference, Reference.run calls Stock.decrease",
        "AdaptedReference, AdaptedReference.run calls Stock.decrease",
        "PrivateReference, PrivateReference.run calls Stock.decrease",
        "DefaultMethod, Sales.sellAll calls DefaultMethod.sell",
    )
    fun aCallOnThisFailsAtStartUp(type: String, calls: String) {
        val error = assertThrows(BeanCreationException::class.java) { start(Class.forName("SelfCallTest$$type")) }
        val message = error.mostSpecificCause.message.orEmpty()
        assertTrue("takes no lock, but $calls. " in message, message)
    }

    @Test
    fun aCorrectBeanStartsAndHoldsItsLock() = start(Correct::class.java).use { it.getBean(Correct::class.java).run() }
}
