/* A module that blocks the client in each keyspace event, as valkey-search does for the keys that it indexes. Like that
 * module, it leaves transactions, scripts and a primary's commands alone. The server unblocks the client before it
 * sleeps. Only Valkey allows this, from 8.1.1.
 *
 * With an argument, it blocks only the clients of RM_Call, which crashes Valkey 9. Connections then keep their timing, so
 * that any test can run beside it. */

#include <stddef.h>

enum { IN_SCRIPT = 1 << 0, IN_TRANSACTION = 1 << 1, REPLICATED = 1 << 12, LOADING = 1 << 13, DENY_BLOCKING = 1 << 21 };
/* From the generic class to missed keys, and the events of modules. */
enum { EVENTS = ((1 << 12) - (1 << 2)) | 1 << 13 };

static int (*flags_of)(void *ctx);
static void *(*block)(void *ctx, void *on_reply, void *on_timeout, void *free_data, long long timeout);
static int (*unblock)(void *client, void *data);

static int only_calls;

static int on_event(void *ctx) {
    int flags = flags_of(ctx);
    if (flags & (IN_SCRIPT | IN_TRANSACTION | REPLICATED | LOADING)) return 0;
    if (only_calls && !(flags & DENY_BLOCKING)) return 0;
    void *client = block(ctx, NULL, NULL, NULL, 0);
    return client ? unblock(client, NULL) : 0;
}

int RedisModule_OnLoad(void *ctx, void **argv, int argc) {
    int (*find)(const char *, void *) = *(void **)ctx;
    void (*set_name)(void *, const char *, int, int);
    int (*subscribe)(void *, int, void *);
    find("RedisModule_GetContextFlags", &flags_of);
    find("RedisModule_BlockClient", &block);
    find("RedisModule_UnblockClient", &unblock);
    find("RedisModule_SetModuleAttribs", &set_name);
    find("RedisModule_SubscribeToKeyspaceEvents", &subscribe);
    only_calls = argc > 0;
    set_name(ctx, "indexer", 1, 1);
    return subscribe(ctx, EVENTS, on_event);
}
