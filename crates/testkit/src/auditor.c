/* A module with a command filter that leaves errno set, as any failed system call does. */

#include <errno.h>

static void on_command(void *command) {
    (void)command;
    errno = ENOENT;
}

int RedisModule_OnLoad(void *ctx, void **argv, int argc) {
    int (*find)(const char *, void *) = *(void **)ctx;
    void (*set_name)(void *, const char *, int, int);
    void *(*add_filter)(void *, void (*)(void *), int);
    (void)argv;
    (void)argc;
    find("RedisModule_SetModuleAttribs", &set_name);
    find("RedisModule_RegisterCommandFilter", &add_filter);
    set_name(ctx, "auditor", 1, 1);
    return !add_filter(ctx, on_command, 0);
}
