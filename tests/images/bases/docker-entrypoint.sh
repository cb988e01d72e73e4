#!/bin/sh
# Does what the official entry points do for a server.
set -eu

user=$(id -nu 999)
case $1 in -* | *.conf) set -- "$user-server" "$@" ;; esac
if [ "$1" = "$user-server" ]; then
  if [ "$(id -u)" = 0 ]; then
    find . ! -user "$user" -exec chown "$user" {} + || true
    exec setpriv --reuid "$user" --regid "$user" --clear-groups "$0" "$@"
  fi
  for module in /usr/local/lib/redis/modules/*.so; do
    [ ! -e "$module" ] || set -- "$@" --loadmodule "$module"
  done
  # The official servers are compiled with this default.
  set -- "$@" --protected-mode no
fi
umask 077
exec "$@"
