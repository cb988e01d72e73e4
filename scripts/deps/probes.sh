# shellcheck shell=bash
# Checks whether this machine has a program, a library or a file.

# A program, not a builtin such as `kill`.
has() { type -P "$1"; }

any_file() {
  local pattern
  for pattern; do
    compgen -G "$pattern" && return
  done
  return 1
}

# A compiler without the C library's start files cannot link, and Debian packages the two apart.
has_libc() {
  [ "$(uname -s)" = Darwin ] || [ -e "$(cc -print-file-name=crt1.o)" ]
}

# The bindings are generated when building: that takes libclang and the headers that belong to
# it, which Debian's run-time package of libclang does not bring.
has_libclang() {
  [ -z "${LIBCLANG_PATH:-}" ] || return 0
  if [ "$(uname -s)" = Darwin ]; then
    any_file /Library/Developer/CommandLineTools/usr/lib/libclang.dylib \
      '/Applications/Xcode*.app/Contents/Developer/Toolchains/*/usr/lib/libclang.dylib' \
      /opt/homebrew/opt/llvm/lib/libclang.dylib /usr/local/opt/llvm/lib/libclang.dylib
  else
    any_file '/usr/lib/llvm*/lib/libclang.so*' '/usr/lib*/libclang.so*' '/usr/lib/*/libclang.so*' &&
      any_file '/usr/lib/llvm*/lib/clang/*/include/stddef.h' '/usr/lib*/clang/*/include/stddef.h'
  fi
}

has_certificates() {
  any_file "${SSL_CERT_FILE:-/etc/ssl/cert.pem}" /etc/ssl/certs/ca-certificates.crt \
    /etc/pki/tls/certs/ca-bundle.crt
}

# A program that is too old counts too: apt would upgrade a server that may be in use.
has_redis() { has "redis-$1" || has "valkey-$1"; }

has_exporter() { has redis_exporter || has prometheus-redis-exporter; }
