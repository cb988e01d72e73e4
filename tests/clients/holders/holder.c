/* The C holder of ../bad_days.py. usage: holder TTL WORK */

#include "../../../examples/hiredis/redis_lock.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int main(int argc, char **argv) {
    if (argc != 3)
        return 64;
    int port = atoi(getenv("REDIS_PORT"));
    redisContext *context = redisConnect("127.0.0.1", port);
    redisContext *renewer = redisConnect("127.0.0.1", port);
    struct redis_lock lock;
    if (redis_lock_acquire(&lock, context, renewer, "order:17", atoi(argv[1]),
                           REDIS_LOCK_NO_WAIT) != REDIS_LOCK_OK)
        return 1;
    setbuf(stdout, NULL);
    puts("working");
    if (strcmp(argv[2], "call") == 0)
        freeReplyObject(redisCommand(context, "BLPOP finish 0"));
    while (access("finish", F_OK) != 0)
        usleep(100 * 1000);

    enum redis_lock_result result = redis_lock_check(&lock);
    /* As redis_lock.h advises. */
    if (result == REDIS_LOCK_FAILED && context->err != 0 && redisReconnect(context) == REDIS_OK)
        result = redis_lock_check(&lock);
    if (result == REDIS_LOCK_OVER || result == REDIS_LOCK_TAKEN)
        return 76;
    puts("checked");
    return result == REDIS_LOCK_OK && redis_lock_release(&lock) == REDIS_LOCK_OK ? 0 : 1;
}
