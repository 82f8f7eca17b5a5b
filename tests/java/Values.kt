// Prints what becomes of each value with the mapper that the argument names.
import example.atoll.Version

data class Order(val cents: Long = 0, val isPaid: Boolean = false)
data class Invoice(var orders: Map<String, List<Order>> = mapOf())
data class Point(val xPos: Int = 0)
data class Door(var name: String = "", var isOpen: String = "no")
data class Stock(internal val count: Int = 0)
data class Tag(val name: String = "")
data class Draft(var cents: Long = 0, var isPaid: Boolean = false)
data class Event(val cents: Long, val isPaid: Boolean)
data class Basket(var items: List<String> = listOf()) {
    val isEmpty get() = items.isEmpty()
    val time get() = System.nanoTime()
    val size by lazy { items.size }
}

val values = mapOf(
    "paid" to Order(0, true),
    "nested" to Invoice(mapOf("may" to listOf(Order(), Order(0, true)))),
    "prefix" to Point(1),
    "unwritten" to Door("front", "yes"),
    "internal" to Stock(1),
    "unpaid" to Order(),
    "val" to Tag("new"),
    "var" to Draft(1, true),
    "computed" to Basket(listOf("pen")),
    "no_default" to Event(1, true),
)

fun mapperOf(name: String): Any? = when (name) {
    "jackson2" -> com.fasterxml.jackson.databind.ObjectMapper()
        .disable(com.fasterxml.jackson.databind.DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
    "jackson3" -> tools.jackson.databind.json.JsonMapper()
    "module2" -> com.fasterxml.jackson.module.kotlin.jacksonObjectMapper()
        .disable(com.fasterxml.jackson.databind.DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
    "module3" -> tools.jackson.module.kotlin.jacksonObjectMapper()
    else -> null
}

fun roundTrip(value: Any, mapper: Any?): String = try {
    val stored = if (mapper == null) Version.of(value) else Version.of(value, mapper)
    if (stored.json(value.javaClass) == value) "same" else "changed"
} catch (e: IllegalArgumentException) {
    if ("jackson-module-kotlin" in e.message!!) "refused" else throw e
} catch (e: java.io.UncheckedIOException) {
    "unreadable"
}

fun main(args: Array<String>) {
    val mapper = mapperOf(args[0])
    values.forEach { (name, value) -> println("$name ${roundTrip(value, mapper)}") }
}
