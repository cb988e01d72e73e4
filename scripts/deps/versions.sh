# shellcheck shell=bash disable=SC2154 # scripts/install-deps and needs.sh set the variables.
# Refuses a Rust, a Python, a Node.js, a JDK, a Maven or a Redis that is too old, and prints the remedy.

is_at_least() { # VERSION OLDEST
  [ "$(printf '%s\n' "$1" "$2" | sort -V | head -n 1)" = "$2" ]
}

# Reports a package that apt would install in a version that is too old.
offer_problem() { # PACKAGE OLDEST
  local offered
  offered=$(LC_ALL=C apt-cache policy "$1" 2>/dev/null | sed -En 's/ *Candidate: ([0-9]+:)?([0-9.]+).*/\2/p') || true
  [ -z "$offered" ] || is_at_least "$offered" "$2" || echo "redis-lock needs $1 $2 or later (apt offers $offered)."
}

rust_problem() {
  local oldest found
  oldest=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$scripts/../Cargo.toml")
  found=$(rustc --version 2>/dev/null | cut -d ' ' -f 2) || true
  is_at_least "$found" "$oldest" || echo "redis-lock needs Rust $oldest or later (found ${found:-none})."
}

python_problem() {
  local found
  if found=$(python3 --version 2>/dev/null); then
    is_at_least "${found#Python }" 3.15 || echo "redis-lock's tests need python3 3.15 or later (found $found)."
  else
    offer_problem python3 3.15
  fi
}

node_problem() {
  local found
  if found=$(node --version 2>/dev/null); then
    is_at_least "${found#v}" 26 || echo "redis-lock needs nodejs 26 or later (found $found)."
  else
    offer_problem nodejs 26
  fi
}

jdk_problem() {
  local found
  found=$(javac -version 2>&1 | sed -n 's/^javac \([0-9]\)/\1/p') || true
  is_at_least "$found" 25 || echo "redis-lock needs JDK 25 or later (found ${found:-none})."
}

maven_problem() {
  local found
  found=$(mvn --batch-mode --version 2>/dev/null | sed -En 's/.*Apache Maven ([0-9.]+).*/\1/p') || true
  is_at_least "$found" 3.10 || echo "redis-lock needs Maven 3.10 or later (found ${found:-none})."
}

redis_problem() {
  local kind
  for kind in ${checked_programs[@]+"${checked_programs[@]}"}; do
    if ! has_redis "$kind" >/dev/null && [[ $kind == cli || -z ${REDIS_SERVER:-} ]]; then
      offer_problem redis-server 7.0
      return
    fi
    { "$scripts/find-redis" "$kind" >/dev/null; } 2>&1 || return 0
  done
}

# Names everything that is too old in one message, since no system package would help.
check_versions() {
  local rust python='' node='' jdk='' maven='' redis
  rust=$(rust_problem)
  [ -z "$uses_python" ] || python=$(python_problem)
  [ -z "$uses_node" ] || node=$(node_problem)
  [ -z "$uses_java" ] || { jdk=$(jdk_problem) && maven=$(maven_problem); }
  redis=$(redis_problem)
  [ -n "$rust$python$node$jdk$maven$redis" ] || return 0
  {
    [ -z "$rust" ] || printf '%s\n' "$rust" "  Install rustup (https://rustup.rs) and open a new shell. If you have it, run: rustup update stable"
    [ -z "$python" ] || printf '%s\n' "$python" "  Put a newer one first on the PATH. With micromamba:" \
      "  micromamba create -y -p ~/newer-python -c conda-forge python=3.15 pip && PATH=~/newer-python/bin:\$PATH"
    [ -z "$node" ] || printf '%s\n' "$node" "  Put a newer one first on the PATH. With micromamba:" \
      "  micromamba create -y -p ~/newer-node -c conda-forge nodejs=26 && PATH=~/newer-node/bin:\$PATH"
    [ -z "$jdk" ] || printf '%s\n' "$jdk" "  Put a newer one first on the PATH. With micromamba:" \
      "  micromamba create -y -p ~/newer-jdk -c conda-forge openjdk=25 && export JAVA_HOME=~/newer-jdk/lib/jvm && PATH=\$JAVA_HOME/bin:\$PATH"
    [ -z "$maven" ] || printf '%s\n' "$maven" "  Unpack a release (https://maven.apache.org/download.cgi), and put its bin folder first on the PATH."
    [ -z "$redis" ] || printf '%s\n' "$redis" "  Put a newer one first on the PATH. Your own server stays as it is. With micromamba:" \
      "  micromamba create -y -p ~/newer-redis -c conda-forge redis-server && PATH=~/newer-redis/bin:\$PATH" \
      "  Without it, see CONTRIBUTING.md#older-systems."
  } >&2
  exit 1
}
