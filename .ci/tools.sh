# shellcheck shell=bash
# Installs what the stages need. Each function does nothing if its tool is there, and fails if it cannot be installed.
# Debian's packages go to the machine, everything else to $WORK.

export VIRTUAL_ENV="$WORK/venv" PIP_DISABLE_PIP_VERSION_CHECK=1
export PATH="$VIRTUAL_ENV/bin:$PATH:$WORK/unpacked/usr/bin:$WORK/unpacked/usr/sbin"

# Every pip of a stage installs the pinned versions, also where it builds a package. pip splits
# these variables at spaces, so they hold a URL.
export PIP_CONSTRAINT="file://${PWD// /%20}/.ci/constraints.txt"
export PIP_BUILD_CONSTRAINT=$PIP_CONSTRAINT
unpin() { unset PIP_CONSTRAINT PIP_BUILD_CONSTRAINT; }

fail() {
  echo "$*" >&2
  exit 1
}

has() { PATH="$PATH:/usr/sbin:/sbin" command -v "$1" >/dev/null; }
as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi; }

# Runs a command unless it has succeeded before under this name.
once() {
  [ -e "$WORK/$1.done" ] && return
  "${@:2}" || fail "could not install $1"
  touch "$WORK/$1.done"
}

apt_get() { as_root env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 "$@"; }

# Arguments: PROGRAM, or PROGRAM=PACKAGE if their names differ.
need_debian() {
  local tool missing=()
  for tool; do has "${tool%=*}" || missing+=("${tool#*=}"); done
  ((${#missing[@]})) || return 0
  once package-lists apt_get update
  apt_get install -y --no-install-recommends "${missing[@]}" >/dev/null || fail "could not install ${missing[*]}"
  for tool; do has "${tool%=*}" || fail "${tool#*=} is installed, but ${tool%=*} is not on the PATH"; done
}

# Like need_debian, but only unpacks the packages. Installing them would start servers.
need_unpacked() {
  local tool
  for tool; do
    has "${tool%=*}" && continue
    once package-lists apt_get update
    (cd "$WORK" && apt-get download -qq "${tool#*=}" && dpkg -x "${tool#*=}"_*.deb unpacked) || fail "could not unpack ${tool#*=}"
  done
}

# Arguments: a folder, then packages. Stages that run side by side take turns, because they share
# micromamba's cache.
conda_forge() {
  flock "$WORK/conda.lock" micromamba create --quiet --yes --prefix "$1" --override-channels --channel conda-forge "${@:2}"
}

# Arguments: a name for the environment, then packages.
need_conda() {
  once "$1" conda_forge "$WORK/$1" "${@:2}"
  PATH="$PATH:$WORK/$1/bin"
}

# Runs a command as a user without privileges: as nobody if we are root.
as_user() {
  if [ "$(id -u)" = 0 ]; then setpriv --reuid=nobody --regid="$(id -g nobody)" --clear-groups "$@"; else "$@"; fi
}

# Prints PATH without our environment, and without the folders that the user of as_user cannot enter.
path_of_user() {
  local folder folders usable=()
  IFS=: read -ra folders <<<"$PATH"
  for folder in "${folders[@]}"; do
    if [[ $folder != "$WORK"/* ]] && as_user test -x "$folder"; then usable+=("$folder"); fi
  done
  (IFS=: && echo "${usable[*]}")
}

# Prints the path of a Python that every user can run. Debian's comes first: it is faster than one that pyenv has built.
find_python() {
  local name check='import ensurepip, sys; sys.exit(sys.version_info < (3, 11))'
  for name in /usr/bin/python3 python3.13 python3.12 python3.11 python3 python; do
    name=$(command -v "$name") || continue
    if (cd / && as_user env "$name" -c "$check") 2>/dev/null; then
      echo "$name"
      return
    fi
  done
  return 1
}

new_environment() {
  find_python >/dev/null || { once package-lists apt_get update && apt_get install -y python3 python3-venv; }
  local python
  python=$(find_python) || fail "Python 3.11 or later is needed, with its module venv"
  "$python" -m venv "$VIRTUAL_ENV" && hash -r
}

need_environment() { once environment new_environment; }

# Changes with the dependencies, so that a folder that is kept gets the new ones.
DEPENDENCIES=$(cksum setup.cfg .ci/stages.sh .ci/constraints.txt | cksum | cut -d ' ' -f 1)

# Installs both extras at once. A second installation would remove cloudctl for a moment, while
# another stage may use it.
need_minicloud() {
  need_environment
  once "minicloud-$DEPENDENCIES" python -m pip install --no-compile -e '.[test,lint]'
}

# Argument: the name of a package in tools.txt.
need_pip() {
  need_environment
  once "$1-$DEPENDENCIES" python -m pip install "$1"
}

# The programs that tests in many folders run: shells for completion, HTTP clients, age for encrypted backups,
# BusyBox for the backup script, jq and rsync for the audit log, and the tools that check the example configs.
need_programs() {
  need_debian age busybox git curl wget openssl zsh fish logrotate lsof jq rsync ps=procps ip=iproute2 unshare=util-linux node=nodejs systemd-analyze=systemd
  need_unpacked promtool=prometheus prometheus-node-exporter nginx
}

# ESLint, tsc and pyright. Debian's Node.js is too old for them, so conda-forge's comes first on the PATH.
need_script_linters() {
  need_debian git
  need_conda nodejs nodejs=24.16.0
  PATH="$WORK/nodejs/bin:$PATH"
  npm ci --prefix .ci/javascript || fail "could not install ESLint, tsc and pyright"
}

need_browser() {
  [ -n "${MINICLOUD_BROWSER:-}" ] || need_debian "$1"
  export MINICLOUD_BROWSER=${MINICLOUD_BROWSER:-$1}
}

# Unpacking leaves out the libraries that HAProxy needs. Their names differ between releases of Debian.
need_haproxy() {
  need_unpacked haproxy
  haproxy -v >/dev/null 2>&1 && return
  once package-lists apt_get update
  local libraries
  mapfile -t libraries < <(LC_ALL=C apt-cache depends haproxy | awk '$1 == "Depends:" && $2 ~ /^lib/ { print $2 }')
  apt_get install -y --no-install-recommends --no-upgrade "${libraries[@]}" >/dev/null || fail "could not install ${libraries[*]}"
}

need_load_generators() {
  need_debian wrk h2load=nghttp2-client
  need_unpacked etcd=etcd-server
}
