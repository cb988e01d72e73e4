/* A module that empties the server's list of arguments. Other modules then see no command line, as under musl. */

/* glibc passes the process's arguments to the constructors of shared libraries. */
__attribute__((constructor)) static void hide_arguments(int count, char **arguments) {
    if (count > 0) arguments[0] = 0;
}

int RedisModule_OnLoad(void *ctx) {
    int (*find)(const char *, void *) = *(void **)ctx;
    void (*set_name)(void *, const char *, int, int);
    find("RedisModule_SetModuleAttribs", &set_name);
    set_name(ctx, "hidden_command_line", 1, 1);
    return 0;
}
