# What the scripts in this folder share: options, logins, and waits that have a limit.
# shellcheck shell=bash
set -euo pipefail

wait_s=600

# Prints the comment at the top of the script, and what all scripts have in common.
show_help() {
  sed -n '2,/^$/s/^# \{0,1\}//p' "$0"
  cat <<END

  --timeout SECONDS  the limit for each wait, $wait_s by default
  --help             print this

The login is REDIS_LOCK_USER with REDIS_LOCK_AUTH. If REDIS_LOCK_URL begins with rediss://, the
script uses TLS, with REDIS_LOCK_CACERT, REDIS_LOCK_CERT and REDIS_LOCK_CERT_KEY.
It needs redis-cli or valkey-cli, and stops at the first error.
END
}

say() { echo "${0##*/}: $*" >&2; }

fail() {
  say "$@"
  exit 1
}

refuse_usage() {
  say "$*. See --help"
  exit 64
}

# Sets `operands`, and passes the script's own options to its function `set_option NAME VALUE`.
parse() {
  operands=()
  while (($#)); do
    case $1 in
      -h | --help) show_help && exit ;;
      -*)
        (($# > 1)) || refuse_usage "$1 is unknown, or needs a value"
        if [ "$1" = --timeout ]; then
          need_number "$1" "$2"
          wait_s=$2
        else
          set_option "$1" "$2" || refuse_usage "unknown option $1"
        fi
        shift
        ;;
      *) operands+=("$1") ;;
    esac
    shift
  done
  find_client
}

need_number() { [[ $2 =~ ^[1-9][0-9]{0,8}$ ]] || refuse_usage "$1 must be a positive number: $2"; }

need_addresses() {
  local address
  for address; do
    [[ $address =~ ^[^/@\ ]+:[0-9]+$ ]] || refuse_usage "not HOST:PORT: $address"
  done
  [ -z "$(printf '%s\n' "$@" | sort | uniq -d)" ] || refuse_usage "an address is given twice"
}

# Sets `client` and `scheme`, and `limit` for commands that a frozen server would block for ever.
find_client() {
  local program
  program=$(type -P redis-cli || type -P valkey-cli) || fail "install redis-cli or valkey-cli"
  client=("$program") scheme=redis
  if [[ ${REDIS_LOCK_URL-} == rediss://* ]]; then
    # shellcheck disable=SC2034 # For the scripts that call redis-lock.
    scheme=rediss
    client+=(--tls ${REDIS_LOCK_CACERT:+--cacert "$REDIS_LOCK_CACERT"})
    client+=(${REDIS_LOCK_CERT:+--cert "$REDIS_LOCK_CERT" --key "${REDIS_LOCK_CERT_KEY-}"})
  fi
  if [ "${REDIS_LOCK_AUTH-}" ]; then
    unset VALKEYCLI_AUTH
    export REDISCLI_AUTH=$REDIS_LOCK_AUTH
  fi
  limit=(env)
  # Without --foreground, Ctrl-C would not reach the client. Only GNU's timeout has that option.
  if timeout --foreground 9 true 2>/dev/null; then limit=(timeout --foreground "$wait_s"); fi
}

cli() { "${limit[@]}" "${client[@]}" ${REDIS_LOCK_USER:+--user "$REDIS_LOCK_USER"} "$@"; }

# at ADDRESS COMMAND...: fails if the reply is an error.
at() {
  local status=0
  cli -e -h "${1%:*}" -p "${1##*:}" "${@:2}" || status=$?
  ((status == 0)) || say "a command failed on $1"
  return "$status"
}

refuse() { fail "$*. Nothing was changed"; }

# Reports a wrong address or login at once, and not at the end of a wait.
need_replies() {
  local address
  for address; do
    at "$address" INFO server >/dev/null || refuse "$address does not answer INFO"
  done
}

# Finds a server that is named twice, by two of its addresses.
need_distinct() {
  local address id ids=' '
  for address; do
    id=$(field "$address" run_id)
    [[ ! $id || $ids != *" $id "* ]] || refuse "$address is the same server as an earlier address"
    ids+="$id "
  done
}

# await WHAT COMMAND...: repeats the command until it succeeds.
await() {
  local start=$SECONDS is_announced='' output
  until output=$("${@:2}" 2>&1); do
    if ((SECONDS - start >= wait_s)); then
      [ -z "$output" ] || tail -n 5 <<<"$output" >&2
      fail "gave up after $wait_s seconds of waiting until $1"
    fi
    if [[ ! $is_announced ]] && ((SECONDS - start > 2)); then
      say "waiting until $1"
      is_announced=yes
    fi
    sleep 0.2
  done
}

# lacks PATTERN COMMAND...: the command succeeds, and no line of its output matches.
lacks() {
  local reply
  reply=$("${@:2}") && ! grep -Eq "$1" <<<"$reply"
}

# field ADDRESS NAME: a field of INFO, or nothing if the server has no such field.
field() {
  local ask=(at "$1" INFO server replication persistence cluster lock) reply
  # A failover closes connections.
  reply=$("${ask[@]}" 2>/dev/null || "${ask[@]}") || return
  tr -d '\r' <<<"$reply" | sed -n "s/^$2://p"
}

# run_id_if_reachable ADDRESS: for an address that a server has reported, and that may lead nowhere
# from this host. Prints nothing in that case.
run_id_if_reachable() (
  [ "${limit[0]}" = env ] || limit=(timeout --foreground 3)
  field "$1" run_id 2>/dev/null || true
)

is() { [[ $3 && $(field "$1" "$2") == "$3" ]]; }

setting() { at "$1" CONFIG GET "$2" | sed -n 2p; }

has_replicas() { [ "$(at "$1" INFO replication | grep -c state=online)" = "$2" ]; }

# run_for ADDRESS COMMAND: runs a command line of the user, which gets $HOST and $PORT.
run_for() { HOST=${1%:*} PORT=${1##*:} bash -c "$2"; }

is_new_process() {
  local id
  id=$(field "$1" run_id) && [[ $id && $id != "$2" ]]
}

# restart ADDRESS COMMAND: also waits for the new process, since the command may return early.
restart() {
  local id
  id=$(field "$1" run_id) || fail "$1 does not answer"
  say "restarting $1"
  run_for "$1" "$2" || fail "the restart of $1 failed"
  await "$1 has restarted" is_new_process "$1" "$id"
}
