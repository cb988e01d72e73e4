/* A lock for hiredis.
 *
 *     struct redis_lock lock;
 *     if (redis_lock_acquire(&lock, context, renewer, "order:17", 3000, 5000) == REDIS_LOCK_OK) {
 *         ship(order, lock.token);
 *         if (redis_lock_release(&lock) != REDIS_LOCK_OK)
 *             complain(order);
 *     }
 *
 * A context is one connection, which can do nothing else while it waits. So each thread has its own,
 * whose timeout, if any, is longer than the wait. A lock has a thread that renews the lease while it is
 * held, and needs a second context for that. The thread reconnects with redisReconnect, which repeats
 * neither AUTH nor SELECT: if the context needed one of them, a dropped connection loses the lock. */

#ifndef REDIS_LOCK_H
#define REDIS_LOCK_H

#include <hiredis/hiredis.h>
#include <pthread.h>

enum redis_lock_result {
    REDIS_LOCK_OK,
    /* The lock was not granted in time. It may be free, if the server is in its quiet time. */
    REDIS_LOCK_BUSY,
    /* The lease was over: what was done under the lock may have met work of others. */
    REDIS_LOCK_OVER,
    /* Somebody else holds the lock, so likewise. */
    REDIS_LOCK_TAKEN,
    /* There is no answer, or an error. The context tells which: if its `err` is not 0, reconnect it
     * before the next check or release. Whether the lock is held is not known. After a release that
     * failed, the lease ends within its time. */
    REDIS_LOCK_FAILED,
};

/* A wait for a lock that must be free at once. */
#define REDIS_LOCK_NO_WAIT (-1)

struct redis_lock {
    redisContext *context;
    const char *name;
    char owner[33];
    long long ttl_ms;
    /* The fencing token, higher than that of any holder before. */
    long long token;
    redisContext *renewer;
    pthread_t thread;
    /* A pipe that is closed when the lock is released. */
    int held[2];
};

/* Takes the lock, with a `wait_ms` of 0 whenever it becomes free. The contexts and the name must
 * outlive the lock, and nothing else may use `renewer` meanwhile. */
enum redis_lock_result redis_lock_acquire(struct redis_lock *lock, redisContext *context,
                                          redisContext *renewer, const char *name,
                                          long long ttl_ms, long long wait_ms);

/* Says whether the lock is held. Do this before a step that has no fence. */
enum redis_lock_result redis_lock_check(struct redis_lock *lock);

/* Ends the hold, and says whether the lock was held until now. */
enum redis_lock_result redis_lock_release(struct redis_lock *lock);

#endif
