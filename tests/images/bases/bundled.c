/* A module without commands, in place of those that Redis 8's image bundles. */

int RedisModule_OnLoad(void *ctx) {
    /* A context begins with the function that looks up the others. */
    int (*get_api)(const char *name, void *function) = *(void **)ctx;
    void (*describe)(void *ctx, const char *name, int version, int api_version);
    get_api("RedisModule_SetModuleAttribs", &describe);
    describe(ctx, "bundled", 1, 1);
    return 0;
}
