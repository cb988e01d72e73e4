/* Name servers that do not answer: whoever looks up a host whose name begins with "silent" waits until the
 * file exists that SILENT_UNTIL names. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
  int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) =
      dlsym(RTLD_NEXT, "getaddrinfo");
  if (node == NULL || strncmp(node, "silent", 6) != 0) {
    return real(node, service, hints, found);
  }
  while (access(getenv("SILENT_UNTIL"), F_OK) != 0) {
    usleep(1000);
  }
  return EAI_AGAIN;
}
