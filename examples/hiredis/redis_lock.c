#include "redis_lock.h"

#include <poll.h>
#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

/* The pause after a renewal that failed. */
#define RETRY_MS 100

/* Makes a name that no two owners share. */
static int name_owner(char *owner) {
    unsigned char bytes[16];
    if (getrandom(bytes, sizeof bytes, 0) != sizeof bytes)
        return -1;
    for (size_t i = 0; i < sizeof bytes; i++)
        sprintf(owner + 2 * i, "%02x", bytes[i]);
    return 0;
}

static redisReply *renew(struct redis_lock *lock, redisContext *context) {
    return redisCommand(context, "LOCK.RENEW %s %s %lld TOKEN %lld", lock->name, lock->owner,
                        lock->ttl_ms, lock->token);
}

/* Renews the lease every third of it, until the lock is released. */
static void *keep_renewing(void *arg) {
    struct redis_lock *lock = arg;
    struct pollfd held = {.fd = lock->held[0], .events = POLLIN};
    long long third_ms = lock->ttl_ms / 3, pause_ms = third_ms;
    while (poll(&held, 1, pause_ms) != 1) {
        redisReply *reply = renew(lock, lock->renewer);
        int is_answered = reply != NULL && reply->type == REDIS_REPLY_INTEGER;
        pause_ms = is_answered || third_ms < RETRY_MS ? third_ms : RETRY_MS;
        if (reply != NULL)
            freeReplyObject(reply);
        else
            redisReconnect(lock->renewer);
    }
    return NULL;
}

static int start_renewing(struct redis_lock *lock) {
    if (pipe(lock->held) != 0)
        return -1;
    if (pthread_create(&lock->thread, NULL, keep_renewing, lock) == 0)
        return 0;
    close(lock->held[0]);
    close(lock->held[1]);
    return -1;
}

static void stop_renewing(struct redis_lock *lock) {
    close(lock->held[1]);
    pthread_join(lock->thread, NULL);
    close(lock->held[0]);
}

enum redis_lock_result redis_lock_acquire(struct redis_lock *lock, redisContext *context,
                                          redisContext *renewer, const char *name,
                                          long long ttl_ms, long long wait_ms) {
    *lock = (struct redis_lock){
        .context = context, .renewer = renewer, .name = name, .ttl_ms = ttl_ms};
    if (name_owner(lock->owner) != 0)
        return REDIS_LOCK_FAILED;
    redisReply *reply =
        wait_ms == REDIS_LOCK_NO_WAIT
            ? redisCommand(context, "LOCK.ACQUIRE %s %s %lld", name, lock->owner, ttl_ms)
            : redisCommand(context, "LOCK.ACQUIRE %s %s %lld BLOCK %lld", name, lock->owner, ttl_ms,
                           wait_ms);
    enum redis_lock_result result = REDIS_LOCK_FAILED;
    if (reply != NULL && reply->type == REDIS_REPLY_INTEGER) {
        lock->token = reply->integer;
        if (start_renewing(lock) == 0)
            result = REDIS_LOCK_OK;
    } else if (reply != NULL && reply->type == REDIS_REPLY_NIL) {
        result = REDIS_LOCK_BUSY;
    }
    if (reply != NULL)
        freeReplyObject(reply);
    return result;
}

/* What the answer to a release or a renewal says of the lock. Takes the reply over. */
static enum redis_lock_result result_of(redisReply *reply) {
    enum redis_lock_result result = REDIS_LOCK_FAILED;
    if (reply == NULL)
        return result;
    if (reply->type == REDIS_REPLY_INTEGER) {
        switch (reply->integer) {
        case 1: result = REDIS_LOCK_OK; break;
        case 0: result = REDIS_LOCK_TAKEN; break;
        case -1: result = REDIS_LOCK_OVER; break;
        }
    }
    freeReplyObject(reply);
    return result;
}

enum redis_lock_result redis_lock_check(struct redis_lock *lock) {
    return result_of(renew(lock, lock->context));
}

enum redis_lock_result redis_lock_release(struct redis_lock *lock) {
    stop_renewing(lock);
    return result_of(redisCommand(lock->context, "LOCK.RELEASE %s %s TOKEN %lld", lock->name,
                                  lock->owner, lock->token));
}
