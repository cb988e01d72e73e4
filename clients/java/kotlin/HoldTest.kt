package io.github.redislock

import hold
import io.github.redislock.testing.MemoryServer
import io.github.redislock.testing.MemoryServerConfiguration
import io.lettuce.core.RedisClient
import kotlinx.coroutines.*
import kotlinx.coroutines.future.await
import org.junit.jupiter.api.Assertions.*
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.Timeout
import org.springframework.context.annotation.AnnotationConfigApplicationContext
import java.time.Duration
import java.util.concurrent.Executor
import java.util.concurrent.LinkedBlockingQueue
import java.util.concurrent.atomic.AtomicInteger
import kotlin.concurrent.withLock
import kotlin.random.Random

@Timeout(120)
class HoldTest {
    private val server = MemoryServer()
    private val locks = RedisLocks(server)
    private val lock = locks.get("k")

    open class Suspends {
        @WithLock("k")
        open suspend fun sell() {}
    }

    open class Stock {
        @WithLock("k")
        open fun sell(count: Int = 1) = CurrentLock.tokens().keys
    }

    open class CallsItself : Stock() {
        open fun sellAll(counts: List<Int> = listOf(1)) = counts.stream().map { sell(it) }.toList()
    }

    open class UsesADefault {
        @WithLock("k")
        open fun sell(count: Int = 1) = count

        open fun sellOne() = sell()
    }

    open class LocksByHand(private val locks: RedisLocks) : Stock() {
        open fun sellOne() = locks.get("k").withLock { sell(1) }

        @WithLock("k")
        open fun sellTwo() = helper()

        open fun helper(count: Int = 2) = sell(count)
    }

    @Test
    fun aCancellationThatMeetsTheGrantReleases() {
        cancelAsTheGrantArrives { lock.hold { fail<Unit>("it ran") } }
        assertEquals(listOf<String>(), server.heldKeys())
    }

    @Test
    fun aBareAwaitKeepsThatLock() {
        cancelAsTheGrantArrives { lock.acquireAsync().await().close() }
        assertEquals(listOf("k"), server.heldKeys())
    }

    @Test
    fun randomTimeoutsLeaveNoLockAndNoOverlap() {
        val inside = AtomicInteger()
        val cancelled = AtomicInteger()
        runBlocking(Dispatchers.Default) {
            repeat(6) {
                launch {
                    repeat(200) {
                        withTimeoutOrNull(Random.nextLong(1, 30)) {
                            lock.hold {
                                assertEquals(1, inside.incrementAndGet())
                                try {
                                    delay(3)
                                } finally {
                                    inside.decrementAndGet()
                                }
                            }
                        } ?: cancelled.incrementAndGet()
                    }
                }
            }
        }
        assertTrue(cancelled.get() > 0)
        assertTrue(lock.tryAcquire(Duration.ofSeconds(20)).orElseThrow().release())
    }

    @Test
    fun itReturnsTheResultOrThrowsTheLoss() {
        assertEquals(listOf("k"), runBlocking { lock.hold { server.heldKeys() } })
        assertThrows(LockException.Lost::class.java) { runBlocking { lock.hold { server.revoke("k") } } }
    }

    @Test
    fun aRealServerGrantsAndReleases() = onRealServer { real, lock ->
        assertEquals(":1", runBlocking { lock.hold { real.call("EXISTS k") } })
        assertEquals(":0", real.call("EXISTS k"))
    }

    @Test
    fun aLossThatOnlyTheReleaseFindsIsThrown() = onRealServer { real, lock ->
        assertThrows(LockException.Lost::class.java) { runBlocking { lock.hold { real.call("DEL k") } } }
    }

    @Test
    fun aFailureOfTheWorkCarriesTheLoss() = onRealServer { real, lock ->
        val failure = runBlocking {
            runCatching {
                lock.hold {
                    real.call("DEL k")
                    throw ArithmeticException()
                }
            }.exceptionOrNull()
        }
        assertInstanceOf(ArithmeticException::class.java, failure)
        assertInstanceOf(LockException.Lost::class.java, failure!!.suppressed.single())
    }

    @Test
    fun cancelledWorkReleasesOnARealServer() = onRealServer { real, lock ->
        runBlocking {
            val started = CompletableDeferred<Unit>()
            val job = launch {
                lock.hold {
                    started.complete(Unit)
                    awaitCancellation()
                }
            }
            started.await()
            job.cancelAndJoin()
        }
        assertEquals(":0", real.call("EXISTS k"))
    }

    @Test
    fun theAnnotationRefusesASuspendFunction() {
        val failure = assertThrows(RuntimeException::class.java) {
            AnnotationConfigApplicationContext(WithLockAutoConfiguration::class.java, Suspends::class.java)
        }
        assertTrue("Suspends.sell: a suspend function" in failure.message!!, failure.message)
    }

    @Test
    fun aCallFromTheSameBeanIsRefusedThroughLambdasAndDefaultArguments() {
        for ((type, caller) in listOf(CallsItself::class to "sellAll", UsesADefault::class to "sellOne")) {
            val failure = assertThrows(RuntimeException::class.java) {
                AnnotationConfigApplicationContext(MemoryServerConfiguration::class.java, type.java)
            }
            assertTrue(".sell: $caller calls it from the same bean" in failure.cause!!.message!!, failure.cause!!.message)
        }
    }

    @Test
    fun defaultArgumentsAndCallsUnderALockStart() {
        AnnotationConfigApplicationContext(MemoryServerConfiguration::class.java, LocksByHand::class.java).use {
            assertEquals(setOf("k"), it.getBean(LocksByHand::class.java).sell())
            assertEquals(setOf("k"), it.getBean(LocksByHand::class.java).sellTwo())
        }
    }

    private fun onRealServer(test: (ServerProcess, RedisLock) -> Unit) {
        ServerProcess().use { real ->
            RedisClient.create("redis://${ServerProcess.HOST}:${real.port}").use { client ->
                RedisLocks(LettuceConnector(client.connect(), client::connectPubSub)).use { test(real, it.get("k")) }
            }
        }
    }

    /** Cancels a coroutine that has been granted the lock, but has not been resumed yet. */
    private fun cancelAsTheGrantArrives(work: suspend () -> Unit) {
        val steps = LinkedBlockingQueue<Runnable>()
        server.occupy("k")
        val job = CoroutineScope(Executor(steps::add).asCoroutineDispatcher()).launch { work() }
        steps.take().run()
        server.revoke("k")
        val resumption = steps.take()
        job.cancel()
        resumption.run()
        while (!job.isCompleted) steps.take().run()
    }
}
