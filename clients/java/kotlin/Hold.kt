import io.github.redislock.LockHandle
import io.github.redislock.RedisLock
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.future.await
import kotlinx.coroutines.withContext

suspend fun <T> RedisLock.hold(work: suspend (LockHandle) -> T): T {
    val asked = acquireAsync()
    try {
        val held = asked.await()
        return work(held).also { held.token() } // token() throws if the lock was lost.
    } finally {
        // The grant may have arrived together with a cancellation.
        if (!asked.cancel(false) && !asked.isCompletedExceptionally) {
            withContext(NonCancellable) { asked.join().releaseAsync().await() }
        }
    }
}
