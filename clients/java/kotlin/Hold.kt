import io.github.redislock.LockHandle
import io.github.redislock.RedisLock
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.future.await
import kotlinx.coroutines.withContext

suspend fun <T> RedisLock.hold(work: suspend (LockHandle) -> T): T {
    val asked = acquireAsync()
    val result = runCatching { work(asked.await()) }
    // The grant may have arrived together with a cancellation.
    if (!asked.cancel(false) && !asked.isCompletedExceptionally) {
        val held = asked.join()
        try {
            val wasHeld = withContext(NonCancellable) { held.releaseAsync().await() }
            if (!wasHeld) held.token() // This throws LockException.Lost, with the cause.
        } catch (failure: Exception) {
            result.exceptionOrNull()?.addSuppressed(failure) ?: throw failure
        }
    }
    return result.getOrThrow()
}
