#!/bin/sh
# Does what the official entry points do for a server.
set -eu

user=$(id -nu 999)
as_user="setpriv --reuid $user --regid $user --clear-groups"
case $1 in -* | *.conf) set -- "$user-server" "$@" ;; esac
if [ "$1" = "$user-server" ]; then
  if [ "$(id -u)" = 0 ] && [ "$user" = valkey ]; then
    find . ! -user "$user" -exec chown "$user" {} +
    exec $as_user "$0" "$@"
  # Redis 8 stays root if it cannot change the user, and hands over only a folder whose files it knows.
  elif [ "$(id -u)" = 0 ] && $as_user true 2>/dev/null; then
    unknown=$(find . -mindepth 1 -maxdepth 1 ! -name '*.rdb' ! -name appendonlydir)
    [ -n "$unknown" ] || find . ! -user "$user" -exec chown "$user" {} + || true
    exec $as_user "$0" "$@"
  fi
  for module in /usr/local/lib/redis/modules/*.so; do
    [ ! -e "$module" ] || set -- "$@" --loadmodule "$module"
  done
  # The official servers are compiled with this default.
  set -- "$@" --protected-mode no
fi
umask 077
exec "$@"
