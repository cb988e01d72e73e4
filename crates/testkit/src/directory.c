/* An authentication module: LOGIN gives a client a user that the ACL does not list, with rights to the key k and to
 * channels that begin with inbox. */

#include <stddef.h>

static void *user;
static int (*authenticate)(void *ctx, void *user, void *callback, void *data, void *id);
static int (*send_text)(void *ctx, const char *text);

static int login(void *ctx) {
    authenticate(ctx, user, NULL, NULL, NULL);
    return send_text(ctx, "OK");
}

int RedisModule_OnLoad(void *ctx) {
    int (*find)(const char *, void *) = *(void **)ctx;
    void (*set_name)(void *, const char *, int, int);
    int (*add_command)(void *, const char *, void *, const char *, int, int, int);
    void *(*create_user)(const char *);
    int (*add_rule)(void *, const char *);
    find("RedisModule_AuthenticateClientWithUser", &authenticate);
    find("RedisModule_ReplyWithSimpleString", &send_text);
    find("RedisModule_SetModuleAttribs", &set_name);
    find("RedisModule_CreateCommand", &add_command);
    find("RedisModule_CreateModuleUser", &create_user);
    find("RedisModule_SetModuleUserACL", &add_rule);
    set_name(ctx, "directory", 1, 1);
    user = create_user("from-directory");
    const char *rules[] = {"on", "~k", "~{k}*", "resetchannels", "&inbox*", "allcommands"};
    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++) add_rule(user, rules[i]);
    return add_command(ctx, "login", login, "no-auth", 0, 0, 0);
}
