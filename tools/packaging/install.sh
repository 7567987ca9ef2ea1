#!/bin/sh
# Installs or upgrades Rutter, and on request starts it as a service. `--help` lists the options.
#
# The braces make the shell read the whole script before it runs any of it, so a script whose
# download was cut does nothing.
{
set -eu

# `make dist` fills these in. So each release has its own script, which accepts only its own files.
version='@VERSION@'
source='@URL@'
checksums='@CHECKSUMS@'

# How long a service may take to start, which includes its join.
start_seconds_max=150
# How long a node may take to reach a member. It waits five seconds for each that does not answer.
connect_seconds_max=30
# Five seconds after it has connected, a node asks whether its Node exists. This includes a margin.
answer_seconds=8
settings=/etc/rutter
config=$settings/config.yaml
flags_line='^[[:space:]]*FLAGS[[:space:]]*='

usage() {
  cat <<END
Installs Rutter $version, or upgrades to it and restarts its running services.

usage: install.sh [--from URL] [--prefix DIR] [COMMAND [FLAG...]]

  --from URL    The address or folder of the release. Default: ${source:-none}
  --prefix DIR  The program becomes DIR/bin/rutter. Default: /usr/local for root, else ~/.local

Commands. The first three need Linux, systemd and root, and pass their flags to \`rutter\`:
  up            Also start a whole cluster on this machine
  member        Also start a member: --api IP:6443 --link IP:6543, and --found or --join
  node          Also start a node: --join IP:6543
  uninstall     Stop the services and their pods, and remove the program. The data stays

The flags are saved in $config, where each replaces only its own setting.
A join needs the output of \`rutter token\`: pass --token TOKEN, --token-file FILE or RUTTER_TOKEN.
END
}

fail() {
  echo "install.sh: $*" >&2
  exit 1
}
has() { command -v "$1" >/dev/null 2>&1; }

# Sets source, prefix and role, and for a service: flags, founds and token.
parse() {
  prefix='' role='' flags='' founds='' token=${RUTTER_TOKEN:-}
  while [ $# -gt 0 ]; do
    word=$1
    shift
    case $word in
    --from=* | --prefix=* | --token=* | --token-file=*) value=${word#*=} word=${word%%=*} ;;
    --from | --prefix | --token | --token-file)
      value=${1:-}
      if [ $# -gt 0 ]; then shift; fi
      ;;
    *) value=none ;;
    esac
    [ -n "$value" ] || fail "$word needs a value: see --help"

    case $role:$word in
    *:--help | *:-h) usage && exit ;;
    *:--from) source=${value%/} ;;
    *:--prefix) prefix=${value%/} prefix=${prefix:-/} ;;
    :up | :member | :node | :uninstall) role=$word ;;
    :* | uninstall:* | up:--token*) fail "'$word' is not expected here: see --help" ;;
    *:--token) token=$value ;;
    *:--token-file) token=$(cat "$value" 2>/dev/null) || fail "cannot read $value: correct it" ;;
    member:--found) founds=--found ;;
    # systemd would split or unquote such a word.
    *:*[[:space:]\"\'\\\$\`]*)
      fail "'$word' has a space, a quote or a dollar sign: put it into $config"
      ;;
    *) flags="$flags $word" ;;
    esac
  done

  # A shell does not expand a tilde after --prefix=.
  case $prefix in \~ | \~/*) prefix=$HOME${prefix#?} ;; esac
  if [ -n "$prefix" ]; then return 0; fi
  if [ "$(id -u)" = 0 ]; then prefix=/usr/local; else prefix=${HOME:?set --prefix}/.local; fi
}

# Sets archive and checksum to those for this machine.
choose_file() {
  machine="$(uname -s) $(uname -m)"
  # A shell that runs under Rosetta reports Intel's architecture.
  if [ "$machine" = "Darwin x86_64" ] && [ "$(sysctl -n hw.optional.arm64 2>&1)" = 1 ]; then
    machine="Darwin arm64"
  fi
  case $machine in
  "Linux x86_64") name=rutter-$version-linux-amd64 ;;
  "Linux aarch64" | "Linux arm64") name=rutter-$version-linux-arm64 ;;
  "Darwin arm64") name=rutter-$version-darwin-arm64 ;;
  *) fail "there is no Rutter for $machine: use Linux on x86-64 or arm64, or macOS on arm64" ;;
  esac
  archive=$name.tar.gz
  checksum=$(echo "$checksums" | sed -n "s/  $archive\$//p")
  [ -n "$checksum" ] || fail "this release has no $archive: build it with \`make dist\`"
}

# Whether systemd runs, and reads the units of this installation.
has_services() { [ -d /run/systemd/system ] && [ "$(id -u):$prefix" = 0:/usr/local ]; }
is_running() { systemctl --quiet is-active "$1"; }

# Two runs at once would each take the other's start for their own, and could save wrong flags. The
# kernel releases the lock when the script ends, also by kill -9.
await_other_runs() {
  exec 9>/run/rutter-install.lock
  flock --nonblock 9 && return 0
  echo "waiting for another run of this script"
  flock 9
}

# Whether the service will run containers itself, according to its new flags or else its files.
runs_containers() {
  case $role:$flags in
  member:*) return 1 ;;
  *--runtime*) chosen=$flags ;;
  *) chosen=$(grep -hsv '^[[:space:]]*#' $config "$variables" || true) ;;
  esac
  ! printf '%s\n' "$chosen" | grep -qE "runtime[ =:\"']+(process|cri)"
}

# Refuses what cannot work, before anything is changed. Sets the role's unit, its file of variables,
# and the packages that are missing for it.
check_machine() {
  unit='' missing=''
  [ ! -d "$program" ] || fail "$program is a folder: remove it, or choose another --prefix"
  if has_services && [ "$(dpkg-query -Wf '${db:Status-Status}' rutter 2>&1)" = installed ]; then
    fail "the Debian package rutter is installed, and has the same services: use apt instead"
  fi
  case $role in '' | uninstall) return 0 ;; esac

  [ "$(uname -s)" = Linux ] || fail "'$role' needs Linux: leave it out to install only the program"
  [ "$(id -u)" = 0 ] || fail "'$role' starts a service, which needs root: run this with sudo"
  [ -d /run/systemd/system ] ||
    fail "'$role' needs systemd: leave it out, and then start \`rutter\` yourself"
  has_services || fail "systemd reads no units below $prefix: leave --prefix out"

  unit=rutter-$role rivals=rutter
  if [ "$role" = up ]; then unit=rutter rivals='rutter-member rutter-node'; fi
  for rival in $rivals; do
    if systemctl --quiet is-enabled "$rival" 2>/dev/null; then
      fail "this machine already runs the service $rival: first use the command uninstall"
    fi
  done

  variables=$settings/$role.env
  if runs_containers; then
    has runc || missing=runc
    has nft || missing="${missing:+$missing }nftables"
  fi
  [ -z "$missing" ] || has apt-get || fail "containers need these packages: install $missing"
}

download() {
  [ -n "$source" ] || fail "this script does not know where the release is: add --from URL"
  echo "downloading $source/$archive"
  if [ -d "$source" ]; then
    cp "$source/$archive" "$work"
  elif has curl; then
    curl --fail --silent --show-error --location --connect-timeout 30 --speed-time 60 \
      --output "$work/$archive" "$source/$archive"
  elif has wget; then
    wget -q -T 60 -t 1 -O "$work/$archive" "$source/$archive"
  else
    fail "the download needs curl or wget: install one of them"
  fi 2>"$work/error" || fail "the download failed, and nothing was changed: check the address," \
    "and try again ($(tail -n 1 "$work/error"))"

  if has sha256sum; then set -- sha256sum; else set -- shasum -a 256; fi
  found=$("$@" <"$work/$archive") || fail "nothing can verify the download: install sha256sum"
  [ "${found%% *}" = "$checksum" ] ||
    fail "$archive has the checksum ${found%% *}, not $checksum, and nothing was changed: try" \
      "again, with the script of the same release"
  tar -xzf "$work/$archive" -C "$work" 2>"$work/error" ||
    fail "cannot unpack $archive ($(tail -n 1 "$work/error")): set TMPDIR to a disk with space"
}

# A run that is killed leaves its copy of the program. That of a run in progress must stay.
remove_abandoned_copies() {
  for copy in "$prefix"/bin/.rutter.new.*; do
    kill -0 "${copy##*.}" 2>/dev/null || rm -f "$copy"
  done
}

# A rename replaces the program, so it is always whole, and running processes keep their file.
install_program() {
  if ! cmp -s "$work/$name/rutter" "$program"; then
    { mkdir -p "$prefix/bin" 2>/dev/null && [ -w "$prefix/bin" ]; } ||
      fail "cannot write to $prefix/bin: use sudo, or choose another --prefix"
    remove_abandoned_copies
    { cp "$work/$name/rutter" "$staged" && chmod 755 "$staged"; } 2>"$work/error" ||
      fail "nothing was changed: free some space in $prefix/bin ($(tail -n 1 "$work/error"))"
    "$staged" --version >"$work/error" 2>&1 ||
      fail "the program does not run here, and nothing was changed: it needs glibc 2.36 or" \
        "macOS 13 ($(tail -n 1 "$work/error"))"
    sync "$staged" 2>/dev/null || sync
    mv -f "$staged" "$program"
  fi
  ln -sf rutter "$prefix/bin/kubectl-rutter"
  mkdir -p "$prefix/share/doc/rutter"
  cp "$work/$name/LICENSE" "$work/$name/NOTICES" "$prefix/share/doc/rutter"
  echo "installed Rutter $version as $program"
}

install_units() {
  mkdir -p "$prefix/lib/systemd/system" "$prefix/lib/sysusers.d"
  for file in "$work/$name"/systemd/*.service; do
    sed "s|@BIN@|$prefix/bin|" "$file" >"$prefix/lib/systemd/system/${file##*/}"
  done
  cp "$work/$name/systemd/rutter.sysusers" "$prefix/lib/sysusers.d/rutter.conf"
  sh "$work/$name/systemd/postinst" prepare "$program" >/dev/null
  # An earlier run may have been killed, and its service then runs with flags that are not saved.
  for folder in /run/systemd/system/rutter*.service.d; do
    if [ -e "$folder/first-start.conf" ]; then abandon_start "$(basename "$folder" .service.d)"; fi
  done
  forget_first_start
  systemctl daemon-reload
}

# Prints the journal since the last restart began.
output() { journalctl --quiet --output cat --since "@$began" "$@"; }

# An agent also starts without its cluster, to keep its pods running. So only its log tells whether
# a member has accepted it. If none has, `cluster_problem` says why.
check_node_is_accepted() {
  deadline=$(($(date +%s) + connect_seconds_max))
  until output --unit rutter-node | grep -q 'connected to a member'; do
    if [ "$(date +%s)" -ge $deadline ]; then
      line=$(output --unit rutter-node | grep -E 'error"?[=:]' | tail -n 1)
      line=${line:-if RUTTER_LOG hides the level info, check with \`kubectl get nodes\`}
      cluster_problem="its log shows no connection to a member ($line)"
      return 0
    fi
    sleep 1
  done
  sleep $answer_seconds
  case $(output --unit rutter-node | grep -E 'Node object was deleted|joined again' | tail -n 1) in
  *deleted*) cluster_problem="its Node was deleted, so it needs a new --token" ;;
  esac
}

# restart UNIT: fails unless the service becomes ready. `reason` then has its last words. If a node
# has started but cannot run pods, `pod_problem` says why.
restart() {
  began=$(date +%s.%6N)
  reason="it was not ready after $start_seconds_max seconds"
  systemctl reset-failed "$1" 2>/dev/null || true
  if systemctl restart "$1" 2>/dev/null; then
    # systemd itself has waited for the first, and the second reports no readiness.
    case $1 in rutter | rutter-backup) return 0 ;; esac
    deadline=$(($(date +%s) + start_seconds_max))
    while is_running "$1"; do
      if line=$(output --unit "$1" | grep -E 'serves the API|runs (no )?pods|"event":"ready"'); then
        pod_problem=$(printf '%s\n' "$line" |
          sed -nE 's/.*until this is solved: //p; s/.*"problem":"(([^"\\]|\\.)*)".*/\1/p')
        if [ "$1" = rutter-node ]; then check_node_is_accepted; fi
        return 0
      fi
      [ "$(date +%s)" -lt $deadline ] || return 1
      sleep 1
    done
  fi
  journalctl --sync
  reason=$(output --identifier rutter | grep -E '^rutter: |"error"' | tail -n 1)
  return 1
}

# In an ordinary container, `rutter up` falls back to plain processes, and only its log says so.
warn_of_plain_processes() {
  journalctl --sync
  output --unit "$1" | grep -o 'Pods are plain processes.*same port\.' | head -n 1
}

# Restarts a service that runs another program, or that has failed, perhaps in an earlier upgrade.
upgrade_service() {
  case $(systemctl is-active "$1" || true) in
  active) if cmp -s "/proc/$(systemctl show -P MainPID "$1")/exe" "$program"; then return 0; fi ;;
  failed | activating) systemctl --quiet is-enabled "$1" || return 0 ;;
  *) return 0 ;;
  esac
  echo "restarting $1"
  restart "$1" || fail "$1 did not start (${reason:-no reason}): see \`journalctl -u $1\`, and" \
    "correct the cause or install the previous version again"
  warn_of_plain_processes "$1"
}

install_dependencies() {
  echo "installing $missing"
  apt-get update -qq </dev/null >/dev/null || true
  # shellcheck disable=SC2086 # Each package is an argument of its own.
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $missing \
    </dev/null >/dev/null || fail "containers need these packages: install $missing"
}

# The first start gets its flags from a file below /run, and they are saved only if it succeeds. So
# whatever ends this script, no later boot has wrong flags, or founds a second cluster.
forget_first_start() {
  rm -f /run/systemd/system/rutter*.service.d/first-start.* $settings/*.first-token
}

# abandon_start UNIT: takes a start back that has failed or was interrupted.
abandon_start() {
  forget_first_start
  systemctl daemon-reload
  systemctl stop "$1"
  if systemctl --quiet is-enabled "$1"; then systemctl --no-block start "$1"; fi
}

# save_settings FILE FLAGS: writes the flags, and any in the unit's file of variables, into the
# role's section of FILE.
save_settings() (
  set -f
  section=$role
  if [ "$role" = member ]; then section=control; fi
  # shellcheck disable=SC2086 # Each word is an argument of its own.
  "$program" save-settings "$section" "$1" "$variables" $2 2>"$work/error" ||
    fail "cannot save the settings of $unit ($(tail -n 1 "$work/error"))"
)

# Makes sure that the first start has the earlier settings, and that its flags can be saved.
prepare_settings() {
  # The first start replaces FLAGS. A member that lost its addresses would listen only on 127.0.0.1.
  if grep -qsE "$flags_line" "$variables"; then save_settings $config ''; fi
  # Without a section of its own, `up` refuses those that a member or a node has left.
  if [ "$role" = up ] && [ -e $config ]; then save_settings $config ''; fi

  if [ -e $config ]; then cp $config "$work/config.yaml"; fi
  save_settings "$work/config.yaml" "$flags"
}

start_service() {
  (umask 077 && mkdir -p $settings)
  prepare_settings
  first_start=/run/systemd/system/$unit.service.d/first-start
  first_flags="${flags# } $founds"

  is_starting=yes
  if [ -n "$token" ] && [ "$role" != up ]; then
    (umask 077 && echo "$token" >"$settings/$role.first-token")
    first_flags="$first_flags --token-file $settings/$role.first-token"
  fi
  mkdir -p "${first_start%/*}"
  echo "FLAGS=$first_flags" >"$first_start.env"
  printf '%s\n' '[Unit]' AssertPathExists= '[Service]' "EnvironmentFile=-$first_start.env" \
    >"$first_start.conf"
  systemctl daemon-reload

  echo "starting $unit${flags:+ with$flags}"
  restart "$unit" ||
    fail "$unit did not start (${reason:-no reason}): see \`journalctl -u $unit\`, and try again"
  save_settings $config "$flags"
  forget_first_start
  # This also makes systemd forget the first start.
  systemctl --quiet enable "$unit"
  is_starting=''

  echo "$unit is running, and starts with the machine; its settings are in $config"
  warn_of_plain_processes "$unit"
  [ "$role" = node ] || echo "Next steps: sudo rutter status; rutter help kubeconfig"
}

clean_up() {
  rm -rf "$work" "$staged"
  if [ -n "$is_starting" ]; then abandon_start "$unit"; fi
}

uninstall() {
  [ -e "$program" ] || fail "$program does not exist: give the --prefix of the installation"
  if has_services && [ -e "$prefix/lib/systemd/system/rutter.service" ]; then
    systemctl --quiet disable --now rutter-backup rutter rutter-node rutter-member
    for data in /var/lib/rutter /var/lib/rutter-node; do
      [ ! -d $data ] || "$program" purge --dir $data
    done
    if grep -qsxz 'pod-shi[m]' /proc/[0-9]*/cmdline; then
      fail "pods of another directory still run: use \`rutter purge --dir DIR\`, and try again"
    fi
    rm -f "$prefix"/lib/systemd/system/rutter*.service "$prefix/lib/sysusers.d/rutter.conf"
    systemctl daemon-reload
  fi
  remove_abandoned_copies
  rm -rf "$program" "$prefix/bin/kubectl-rutter" "$prefix/share/doc/rutter"
  echo "removed $program; any data in /var/lib/rutter* and $settings was kept"
}

case $version in @*) fail "this is only the source: \`make dist\` writes the script" ;; esac
umask 022
parse "$@"
program=$prefix/bin/rutter staged=$prefix/bin/.rutter.new.$$
search_path=$PATH PATH=$PATH:/usr/sbin:/sbin
if has_services; then await_other_runs; fi
check_machine
if [ "$role" = uninstall ]; then
  uninstall
  exit
fi
choose_file

work=$(mktemp -d) || fail "cannot create a temporary folder: set TMPDIR"
is_starting='' pod_problem='' cluster_problem=''
trap clean_up EXIT
trap 'exit 1' HUP INT TERM
download
install_program
if has_services; then
  install_units
  if [ -n "$missing" ]; then install_dependencies; fi
  # Members are upgraded before nodes.
  for service in rutter rutter-member rutter-node rutter-backup; do
    if [ $service = "$unit" ]; then start_service; else upgrade_service $service; fi
  done
fi

if ! first=$(PATH=$search_path command -v rutter); then
  echo "To use it, add $prefix/bin to your PATH."
elif ! cmp -s "$first" "$program"; then
  echo "Your shell finds $first first: remove it, or put $prefix/bin earlier on your PATH."
fi
[ -z "$cluster_problem" ] || fail "the node runs, but $cluster_problem"
case $pod_problem in
'') ;;
# That is no failure, because the plug-in usually comes with a DaemonSet.
*'has no CNI configuration'*) echo "The node is NotReady until you install its CNI plug-in." ;;
*) fail "the node is NotReady, and tries again by itself: correct this error ($pod_problem)" ;;
esac
}
