/* Name servers that do not answer: whoever looks up a host whose name begins with "silent" waits until the
 * file exists that SILENT_UNTIL names. The host "moving" has the one or two addresses in the file MOVING_TO, and cannot
 * be looked up while that is empty. Each look-up of it leaves the file MOVING_ASKED. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
  int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) =
      dlsym(RTLD_NEXT, "getaddrinfo");
  if (node != NULL && strcmp(node, "moving") == 0) {
    char address[64], second[64];
    FILE *file = fopen(getenv("MOVING_TO"), "r");
    int count = fscanf(file, "%63s %63s", address, second);
    fclose(file);
    fclose(fopen(getenv("MOVING_ASKED"), "w"));
    int error = count > 0 ? real(address, service, hints, found) : EAI_AGAIN;
    return count == 2 && !error ? real(second, service, hints, &(*found)->ai_next) : error;
  }
  if (node == NULL || strncmp(node, "silent", 6) != 0) {
    return real(node, service, hints, found);
  }
  while (access(getenv("SILENT_UNTIL"), F_OK) != 0) {
    usleep(1000);
  }
  return EAI_AGAIN;
}
