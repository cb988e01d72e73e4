# shellcheck shell=bash disable=SC2034 # The other parts of scripts/install-deps read the variables.
# Lists what each option of scripts/install-deps needs. These functions install nothing: they collect
# the missing packages and tools in the variables below.

apt=()
brew=()
components=
tool_sets=()
uses_python=
uses_node=
uses_java=
only_packs=

# need APT-PACKAGE BREW-FORMULA CHECK [ARG...]: notes the package as missing when CHECK fails.
# What counts is that the thing is usable, not that this package brought it.
need() {
  "${@:3}" >/dev/null 2>&1 && return
  [[ " ${apt[*]-} " == *" $1 "* ]] || apt+=("$1")
  [[ " ${brew[*]-} " == *" $2 "* ]] || brew+=("$2")
}

need_python() {
  need python3 python has python3
  # The tests and linters read TOML. Packing does not, and works with any Python 3.
  [ "$only_packs" = yes ] || uses_python=yes
}

need_node() {
  need nodejs node has node
  uses_node=yes
  need npm node has npm
}

need_postgres() {
  has initdb >/dev/null || need postgresql postgresql any_file '/usr/lib/postgresql/*/bin/initdb'
}

# Few systems have packages that are new enough, so check_versions names the remedy instead.
need_java() { uses_java=yes; }

# A minimal Rust toolchain comes without these two.
need_rust_linters() {
  { cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 || components="rustfmt clippy"
}

# Every build needs a compiler. It also needs a server, unless all options only make packages.
need_basics() { # OPTION...
  local option
  need gcc gcc has cc
  need libc6-dev gcc has_libc
  need libclang-dev llvm has_libclang
  need ca-certificates ca-certificates has_certificates
  for option; do
    case $option in
      --dry-run) ;;
      --package | --package-clients | --apk) only_packs=${only_packs:-yes} ;;
      *) only_packs=no ;;
    esac
  done
  if [ "$only_packs" != yes ]; then
    need redis-server redis has_redis server
    need redis-tools redis has_redis cli
  fi
}

need_for() { # OPTION
  case $1 in
    --test)
      need_python
      need python3-pip python python3 -c 'import pip'
      need tmux tmux has tmux
      need procps procps has ps
      need procps procps has kill
      need bsdutils util-linux has script
      need openssl openssl has openssl
      # Elsewhere, redis-cli may come only with another server. scripts/test can use valkey-cli.
      ! has apt-get >/dev/null || need redis-tools redis has redis-cli
      ;;
    --clients)
      need_python
      need python3-venv python python3 -c 'import ensurepip'
      need_node
      need golang-go go has go
      need_java
      need_postgres
      need redis-tools redis has redis-cli
      need ruby ruby has ruby
      need ruby-redis ruby ruby -e 'require "redis"'
      need ruby-redis-namespace ruby ruby -e 'require "redis-namespace"'
      need ruby-connection-pool ruby ruby -e 'require "connection_pool"'
      need php-cli php has php
      need php-redis php php -r 'exit(extension_loaded("redis") ? 0 : 1);'
      need php-predis php php -r 'exit(stream_resolve_include_path("Predis/Autoloader.php") ? 0 : 1);'
      need libhiredis-dev hiredis any_file '/usr/include/hiredis/hiredis.h' \
        /opt/homebrew/include/hiredis/hiredis.h /usr/local/include/hiredis/hiredis.h
      need make make has make
      ;;
    --lint)
      tool_sets+=(lint)
      need_node
      need_java
      need shellcheck shellcheck has shellcheck
      need golang-go go has go
      need prometheus prometheus has promtool
      need_python
      need python3-pip python python3 -c 'import pip'
      need_rust_linters
      ;;
    --python | --node | --go | --java | --rust)
      # The runners of the linters and the tests are written in Python.
      need_python
      case $1 in
        --python) need python3-pip python python3 -c 'import pip' ;;
        --node) need_node ;;
        --go) need golang-go go has go ;;
        --java)
          need_java
          need_postgres
          ;;
        --rust) need_rust_linters ;;
      esac
      [ "$1" = --rust ] || tool_sets+=("${1#--}")
      ;;
    --package)
      tool_sets+=(package)
      need_python
      need python3-pip python python3 -c 'import pip'
      # Every Debian has dpkg-deb.
      if has rpm >/dev/null && ! has dpkg-deb >/dev/null; then
        need rpm rpm has rpmbuild
      fi
      ;;
    --package-clients)
      need_python
      need python3-pip python python3 -c 'import pip'
      need_node
      need_java
      ;;
    --apk)
      tool_sets+=(apk)
      need golang-go go has go
      ;;
    --test-package)
      if [ "$(uname -s)" != Darwin ]; then
        need binutils binutils has readelf
        need rpm rpm has rpm2archive
        need lintian lintian has lintian
        need debootstrap debootstrap has debootstrap
      fi
      ;;
    --test-arm64) need qemu-user qemu has qemu-aarch64 ;;
    --partitions)
      need iproute2 iproute2mac has ip
      # An ordinary user's PATH lacks /usr/sbin on Debian.
      has nft >/dev/null || need nftables nftables any_file /usr/sbin/nft
      need etcd-server etcd has etcd
      ;;
    --host)
      need_python
      need debootstrap debootstrap has debootstrap
      need systemd-container systemd has systemd-nspawn
      need iproute2 iproute2mac has ip
      need openssl openssl has openssl
      ;;
    --bare)
      need_python
      need debootstrap debootstrap has debootstrap
      ;;
    --images)
      tool_sets+=(compose)
      need_python
      need debootstrap debootstrap has debootstrap
      need podman podman has podman
      need runc runc has runc
      need catatonit catatonit has catatonit
      need netavark netavark any_file '/usr/lib*/podman/netavark'
      need aardvark-dns aardvark-dns any_file '/usr/lib*/podman/aardvark-dns'
      need iptables iptables has iptables
      need iproute2 iproute2mac has ip
      ;;
    --monitoring)
      need prometheus prometheus has prometheus
      need prometheus-redis-exporter redis_exporter has_exporter
      ;;
    --fuzz) need g++ gcc has c++ ;;
    --valgrind) need valgrind valgrind has valgrind ;;
    # The stores that the module is measured beside, where Debian has them.
    --bench)
      need python3-pip python python3 -c 'import pip'
      need_node
      need golang-go go has go
      need_java
      if [ "$(uname -s)" != Darwin ]; then
        need etcd-server etcd has etcd
        need zookeeper zookeeper any_file /usr/share/java/zookeeper.jar
        need postgresql postgresql any_file '/usr/lib/postgresql/*/bin/initdb'
      fi
      ;;
    *)
      echo "unknown option $1: the start of scripts/install-deps lists them" >&2
      exit 2
      ;;
  esac
}
