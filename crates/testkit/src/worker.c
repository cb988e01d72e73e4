/* A module whose commands may block, and lack the flag that says so. Each increments its key.
 *
 * WORK.POLITE key   on a thread, unless the client must not be blocked
 * WORK.BATCH key    on a thread, except in a transaction or a script
 * WORK.BLUNT key    always blocks, and writes when the client is answered
 * WORK.PLAIN key    never blocks */

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

enum { IN_SCRIPT = 1 << 0, IN_TRANSACTION = 1 << 1, DENY_BLOCKING = 1 << 21 };

static void *(*call)(void *ctx, const char *command, const char *format, ...);
static const char *(*text_of)(void *string, size_t *length);
static int (*send_reply)(void *ctx, void *reply);
static void (*free_reply)(void *reply);
static int (*flags_of)(void *ctx);
static void *(*block)(void *ctx, void *on_reply, void *on_timeout, void *free_data, long long timeout);
static int (*unblock)(void *client, void *data);
static void *(*context_for)(void *client);
static void (*lock)(void *ctx), (*unlock)(void *ctx), (*free_context)(void *ctx);

struct job {
    void *client;
    char key[64];
};

static int increment(void *ctx, const char *key) {
    void *reply = call(ctx, "INCR", "!Ec", key);
    send_reply(ctx, reply);
    free_reply(reply);
    return 0;
}

static int plain(void *ctx, void **argv) { return increment(ctx, text_of(argv[1], NULL)); }

static void *work(void *data) {
    struct job *job = data;
    void *ctx = context_for(job->client);
    lock(ctx);
    increment(ctx, job->key);
    unlock(ctx);
    free_context(ctx);
    unblock(job->client, NULL);
    free(job);
    return NULL;
}

static int on_thread_unless(int flags, void *ctx, void **argv) {
    if (flags_of(ctx) & flags) return plain(ctx, argv);
    struct job *job = calloc(1, sizeof *job);
    strncpy(job->key, text_of(argv[1], NULL), sizeof job->key - 1);
    job->client = block(ctx, NULL, NULL, NULL, 0);
    pthread_t thread;
    pthread_create(&thread, NULL, work, job);
    return pthread_detach(thread);
}

static int polite(void *ctx, void **argv) { return on_thread_unless(DENY_BLOCKING, ctx, argv); }

static int batch(void *ctx, void **argv) { return on_thread_unless(IN_SCRIPT | IN_TRANSACTION, ctx, argv); }

static int blunt(void *ctx) { return unblock(block(ctx, plain, NULL, NULL, 0), NULL); }

int RedisModule_OnLoad(void *ctx) {
    int (*find)(const char *, void *) = *(void **)ctx;
    void (*set_name)(void *, const char *, int, int);
    int (*add_command)(void *, const char *, void *, const char *, int, int, int);
    find("RedisModule_Call", &call);
    find("RedisModule_StringPtrLen", &text_of);
    find("RedisModule_ReplyWithCallReply", &send_reply);
    find("RedisModule_FreeCallReply", &free_reply);
    find("RedisModule_GetContextFlags", &flags_of);
    find("RedisModule_BlockClient", &block);
    find("RedisModule_UnblockClient", &unblock);
    find("RedisModule_GetThreadSafeContext", &context_for);
    find("RedisModule_ThreadSafeContextLock", &lock);
    find("RedisModule_ThreadSafeContextUnlock", &unlock);
    find("RedisModule_FreeThreadSafeContext", &free_context);
    find("RedisModule_SetModuleAttribs", &set_name);
    find("RedisModule_CreateCommand", &add_command);
    set_name(ctx, "worker", 1, 1);
    return add_command(ctx, "work.polite", polite, "write", 1, 1, 1) ||
           add_command(ctx, "work.batch", batch, "write", 1, 1, 1) ||
           add_command(ctx, "work.blunt", blunt, "write", 1, 1, 1) ||
           add_command(ctx, "work.plain", plain, "write deny-oom", 1, 1, 1);
}
