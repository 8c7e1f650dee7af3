import quorlock.Client

fun train(client: Client, work: () -> Int): Int =
    client.semaphore("gpu", 4).permit().acquire().use { work() }

fun report(client: Client, work: () -> Int): Int =
    client.lock("report").call<Int, Throwable> { work() }
