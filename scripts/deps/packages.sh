# shellcheck shell=bash disable=SC2154 # needs.sh sets apt and brew.
# Installs the missing system packages with apt. Without apt, it prints what to install, and exits.

# The names in Fedora and its relatives, for what building, testing and packing take.
dnf_names() {
  local name
  for name; do
    case $name in
      libc6-dev) echo glibc-devel ;;
      libclang-dev) echo clang-devel ;;
      redis-server | redis-tools) echo valkey ;;
      rpm) echo rpm-build ;;
      golang-go) echo golang ;;
      procps) echo procps-ng ;;
      # Its package differs between releases.
      bsdutils) echo /usr/bin/script ;;
      *) echo "$name" ;;
    esac
  done | sort -u | tr '\n' ' '
}

# Exits with advice if this script cannot install packages itself. Otherwise defines as_root.
require_apt_and_root() {
  if [ "$(uname -s)" = Darwin ]; then
    echo "Some tools are missing. Install them with: brew install ${brew[*]}" >&2
    exit 1
  fi
  if ! has apt-get >/dev/null; then
    if [[ " ${apt[*]} " == *" redis-tools "* ]] && client=$(has valkey-cli); then
      echo "redis-cli is missing. Link it to valkey-cli: sudo ln -s $client /usr/local/bin/redis-cli" >&2
      exit 1
    fi
    if has dnf >/dev/null; then
      echo "Some tools are missing. Install them with: sudo dnf install $(dnf_names "${apt[@]}")" >&2
      exit 1
    fi
    echo "Please install what these Debian packages stand for: ${apt[*]}" >&2
    exit 1
  fi

  if [ "$(id -u)" = 0 ]; then
    as_root() { "$@"; }
  elif has sudo >/dev/null; then
    as_root() { sudo "$@"; }
  else
    echo "As root, or with sudo on this machine, run: apt-get install ${apt[*]}" >&2
    exit 1
  fi
}

# Installs packages without starting their services, and disables the new ones at boot. It runs in
# one root shell, because sudo cannot ask for a password again once the terminal has closed.
install_programs() { # PACKAGE...
  local package service services=() stubs status
  PATH=$PATH:/usr/sbin:/sbin
  for package; do
    service=${package/etcd-server/etcd}
    [[ $service =~ ^(redis-server|etcd|postgresql|prometheus.*)$ && ! -e /etc/init.d/$service ]] && services+=("$service")
  done
  # Packages start services through these two programs. Unlike a policy-rc.d, stubs on dpkg's PATH
  # affect only this one call of apt, however it ends.
  stubs=$(mktemp -d) || return
  ln -s /bin/true "$stubs/invoke-rc.d"
  ln -s /bin/true "$stubs/deb-systemd-invoke"
  # A signal ends apt, and the rest still runs.
  trap : HUP INT TERM
  apt-get -o DPkg::Lock::Timeout=300 -o "DPkg::Path=$stubs:/usr/sbin:/usr/bin:/sbin:/bin" \
    install -qq -y --no-install-recommends "$@"
  status=$?
  rm -r "$stubs"
  for service in "${services[@]}"; do
    if update-rc.d "$service" disable >/dev/null 2>&1; then
      echo "The service $service is stopped and disabled. To use it: sudo systemctl enable --now $service"
    elif [ "$status" = 0 ]; then
      echo "The service $service is enabled at boot. To prevent that: sudo systemctl disable $service"
    fi
  done
  return "$status"
}

install_packages() {
  require_apt_and_root
  # Another repository that does not answer must not stop us: if ours fails, the install says so.
  as_root apt-get update -qq || true
  # A new machine has no package lists before the update.
  check_versions
  # needrestart would restart the machine's own services.
  as_root env DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 \
    bash -c "$(declare -f install_programs); install_programs ${apt[*]}"
}
