/* Shows the lock at work, and fails when it does not do what it says. */

#include "redis_lock.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define NAME "example:hiredis"
#define TTL_MS 3000
#define PATIENCE_MS 20000

/* Ends the program unless this is so. */
#define REQUIRE(condition)                                                                         \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            fprintf(stderr, "%s:%d: not so: %s\n", __FILE__, __LINE__, #condition);                \
            exit(1);                                                                               \
        }                                                                                          \
    } while (0)

static redisContext *open_context(void) {
    const char *port = getenv("REDIS_PORT");
    redisContext *context = redisConnect("127.0.0.1", port != NULL ? atoi(port) : 6379);
    REQUIRE(context != NULL && context->err == 0);
    /* A reply that is waited for in the server comes as late as PATIENCE_MS. */
    REQUIRE(redisSetTimeout(context, (struct timeval){2 * PATIENCE_MS / 1000, 0}) == REDIS_OK);
    return context;
}

/* The number that a command answers, or how many elements. */
static long long ask(redisContext *context, const char *command) {
    redisReply *reply = redisCommand(context, command);
    REQUIRE(reply != NULL && reply->type != REDIS_REPLY_ERROR);
    long long answer =
        reply->type == REDIS_REPLY_ARRAY ? (long long)reply->elements : reply->integer;
    freeReplyObject(reply);
    return answer;
}

static void pause_briefly(time_t deadline) {
    REQUIRE(time(NULL) <= deadline);
    nanosleep(&(struct timespec){0, 10 * 1000 * 1000}, NULL);
}

static time_t patience(void) { return time(NULL) + PATIENCE_MS / 1000; }

static void *wait_in_line(void *token) {
    redisContext *context = open_context(), *renewer = open_context();
    struct redis_lock lock;
    REQUIRE(redis_lock_acquire(&lock, context, renewer, NAME, TTL_MS, PATIENCE_MS) == REDIS_LOCK_OK);
    *(long long *)token = lock.token;
    REQUIRE(redis_lock_release(&lock) == REDIS_LOCK_OK);
    redisFree(context);
    redisFree(renewer);
    return NULL;
}

int main(void) {
    redisContext *context = open_context(), *renewer = open_context(), *beside = open_context();
    struct redis_lock lock, other;

    REQUIRE(redis_lock_acquire(&lock, context, renewer, NAME, TTL_MS, PATIENCE_MS) == REDIS_LOCK_OK);
    /* What is left of a lease shrinks, until it is renewed. */
    time_t deadline = patience();
    long long before = ask(beside, "PTTL " NAME), left;
    while ((left = ask(beside, "PTTL " NAME)) <= before) {
        before = left;
        pause_briefly(deadline);
    }
    REQUIRE(redis_lock_check(&lock) == REDIS_LOCK_OK);
    REQUIRE(redis_lock_acquire(&other, beside, renewer, NAME, TTL_MS, REDIS_LOCK_NO_WAIT) == REDIS_LOCK_BUSY);
    REQUIRE(redis_lock_acquire(&other, beside, renewer, NAME, TTL_MS, 1) == REDIS_LOCK_BUSY);
    pthread_t waiter;
    long long second = 0;
    REQUIRE(pthread_create(&waiter, NULL, wait_in_line, &second) == 0);
    deadline = patience();
    while (ask(beside, "LOCK.QUEUE " NAME) != 1)
        pause_briefly(deadline);
    REQUIRE(redis_lock_release(&lock) == REDIS_LOCK_OK);
    REQUIRE(pthread_join(waiter, NULL) == 0);
    REQUIRE(lock.token > 0 && second > lock.token);

    REQUIRE(redis_lock_acquire(&lock, context, renewer, NAME, TTL_MS, PATIENCE_MS) == REDIS_LOCK_OK);
    REQUIRE(ask(beside, "DEL " NAME) == 1);
    REQUIRE(redis_lock_check(&lock) == REDIS_LOCK_OVER);
    REQUIRE(redis_lock_release(&lock) == REDIS_LOCK_OVER);

    REQUIRE(redis_lock_acquire(&lock, context, renewer, NAME, TTL_MS, PATIENCE_MS) == REDIS_LOCK_OK);
    REQUIRE(ask(beside, "DEL " NAME) == 1);
    REQUIRE(ask(beside, "LOCK.ACQUIRE " NAME " another 30000") > lock.token);
    REQUIRE(redis_lock_check(&lock) == REDIS_LOCK_TAKEN);
    REQUIRE(redis_lock_release(&lock) == REDIS_LOCK_TAKEN);
    REQUIRE(ask(beside, "DEL " NAME) == 1);

    redisFree(context);
    redisFree(renewer);
    redisFree(beside);
    return 0;
}
