/* A module that has only the name of valkey-search. */

int RedisModule_OnLoad(void *ctx, void **argv, int argc) {
    int (*find)(const char *, void *) = *(void **)ctx;
    void (*set_name)(void *, const char *, int, int);
    (void)argv;
    (void)argc;
    find("RedisModule_SetModuleAttribs", &set_name);
    set_name(ctx, "search", 1, 1);
    return 0;
}
