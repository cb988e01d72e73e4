/* A module whose command RELAY runs another command, as modules do: without an ACL user. */

#include <stddef.h>

static void *(*call)(void *ctx, const char *command, const char *format, ...);
static const char *(*text_of)(void *string, size_t *length);
static int (*send_reply)(void *ctx, void *reply);
static void (*free_reply)(void *reply);

static int relay(void *ctx, void **argv, int argc) {
    void *reply = call(ctx, text_of(argv[1], NULL), "!Ev", argv + 2, (size_t)argc - 2);
    send_reply(ctx, reply);
    free_reply(reply);
    return 0;
}

int RedisModule_OnLoad(void *ctx) {
    int (*find)(const char *, void *) = *(void **)ctx;
    void (*set_name)(void *, const char *, int, int);
    int (*add_command)(void *, const char *, void *, const char *, int, int, int);
    find("RedisModule_Call", &call);
    find("RedisModule_StringPtrLen", &text_of);
    find("RedisModule_ReplyWithCallReply", &send_reply);
    find("RedisModule_FreeCallReply", &free_reply);
    find("RedisModule_SetModuleAttribs", &set_name);
    find("RedisModule_CreateCommand", &add_command);
    set_name(ctx, "relay", 1, 1);
    return add_command(ctx, "relay", relay, "write", 0, 0, 0);
}
