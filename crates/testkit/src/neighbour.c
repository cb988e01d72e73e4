/* Another module, which looks at each key that it hears of, and deletes it if its name begins with "prey". It leaves
 * short strings alone: some commands of the servers themselves go on with a string that was replaced by a look. */

#include <string.h>

/* Those of all kinds of keys that locks are, and those of modules. */
#define EVENTS ((1 << 2) | (1 << 3) | (1 << 6) | (1 << 7) | (1 << 8) | (1 << 13))
#define READ 1
#define SHORT 20

typedef struct Context Context;
typedef struct String String;
typedef struct Key Key;
typedef struct Reply Reply;

static int (*get_api)(const char *, void *);
static const char *(*string_bytes)(const String *, size_t *);
static Key *(*open_key)(Context *, String *, int);
static void (*close_key)(Key *);
static size_t (*key_length)(Key *);
static char *(*key_bytes)(Key *, size_t *, int);
static Reply *(*call)(Context *, const char *, const char *, ...);
static void (*free_reply)(Reply *);
static long seen;

static int on_event(Context *ctx, int type, const char *event, String *name) {
  static int is_busy;
  size_t length, at;
  (void)type;
  if (is_busy) {
    return 0;
  }
  is_busy = 1;
  Key *key = open_key(ctx, name, READ);
  if (key != NULL) {
    const char *bytes = key_length(key) > SHORT ? key_bytes(key, &length, READ) : NULL;
    for (at = 0; bytes != NULL && at < length; at++) {
      seen += bytes[at];
    }
    close_key(key);
  }
  const char *text = string_bytes(name, &length);
  if (length >= 4 && memcmp(text, "prey", 4) == 0 && strcmp(event, "del") != 0) {
    Reply *reply = call(ctx, "DEL", "s!", name);
    if (reply != NULL) {
      free_reply(reply);
    }
  }
  is_busy = 0;
  return 0;
}

int RedisModule_OnLoad(Context *ctx, String **argv, int argc) {
  void (*set_attributes)(Context *, const char *, int, int);
  int (*subscribe)(Context *, int, int (*)(Context *, int, const char *, String *));
  (void)argv;
  (void)argc;
  /* The first thing in a context is the function that finds all others. */
  get_api = *(int (**)(const char *, void *))ctx;
  get_api("RedisModule_SetModuleAttribs", &set_attributes);
  get_api("RedisModule_SubscribeToKeyspaceEvents", &subscribe);
  get_api("RedisModule_StringPtrLen", &string_bytes);
  get_api("RedisModule_OpenKey", &open_key);
  get_api("RedisModule_CloseKey", &close_key);
  get_api("RedisModule_ValueLength", &key_length);
  get_api("RedisModule_StringDMA", &key_bytes);
  get_api("RedisModule_Call", &call);
  get_api("RedisModule_FreeCallReply", &free_reply);
  set_attributes(ctx, "neighbour", 1, 1);
  return subscribe(ctx, EVENTS, on_event);
}
