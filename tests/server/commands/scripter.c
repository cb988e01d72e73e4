/* A module that runs a script in the keyspace event of each string command on the key "trigger". */

#include <string.h>

enum { STRING_EVENTS = 1 << 3 };

static void *(*call)(void *ctx, const char *command, const char *format, ...);
static const char *(*text_of)(void *string, size_t *length);
static void (*free_reply)(void *reply);

static int on_event(void *ctx, int type, const char *event, void *key) {
    if (strcmp(text_of(key, NULL), "trigger") != 0) return 0;
    free_reply(call(ctx, "EVAL", "!Ecc", "return redis.call('INCR', 'fired')", "0"));
    return 0;
}

int RedisModule_OnLoad(void *ctx) {
    int (*find)(const char *, void *) = *(void **)ctx;
    void (*set_name)(void *, const char *, int, int);
    int (*subscribe)(void *, int, void *);
    find("RedisModule_Call", &call);
    find("RedisModule_StringPtrLen", &text_of);
    find("RedisModule_FreeCallReply", &free_reply);
    find("RedisModule_SetModuleAttribs", &set_name);
    find("RedisModule_SubscribeToKeyspaceEvents", &subscribe);
    set_name(ctx, "scripter", 1, 1);
    return subscribe(ctx, STRING_EVENTS, on_event);
}
