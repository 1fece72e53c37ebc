# Runs as root on a host. The first argument selects the action, and $0 the host's
# node, its separate worker or a later generation of workers.
set -eu
umask 077
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
cd /
name=${0%-deploy}
service=$name
bin=/usr/local/bin/$name
gvisor=/usr/local/lib/holdfast/gvisor
data=/var/lib/$name
unit=/etc/systemd/system/$name.service
template=/etc/systemd/system/holdfast-worker@.service
generation=
case $name in holdfast-worker-*)
  generation=${name##*-}
  service=holdfast-worker@$generation
  bin=/usr/local/lib/$name/holdfast
  gvisor=/usr/local/lib/$name/gvisor
  unit=$template
  ;;
esac
client=${bin%/*}/holdfast-client
log=/var/log/$name.log
pidfile=/run/$name.pid
needrestart=/etc/needrestart/conf.d/$name.conf

fail() { echo "$*" >&2; exit 1; }
systemd() { [ -d /run/systemd/system ]; }
checksum() { [ ! -f "$1" ] || sha256sum <"$1" | cut -d ' ' -f 1; }
encoded() { [ ! -f "$1" ] || base64 <"$1" | tr -d '\n'; }
start_time() { grep -sv ') Z ' "/proc/$1/stat" | cut -d ' ' -f 22; }

# Arguments: path, mode, size. The size reveals input that a lost connection cut short.
receive() {
  mkdir -p "${1%/*}"
  cat >"$1.tmp"
  [ "$(wc -c <"$1.tmp")" -eq "$3" ] || fail "$1 arrived incomplete"
  chmod "$2" "$1.tmp"
  mv "$1.tmp" "$1"
}

pid() {
  if systemd; then
    systemctl show --property MainPID --value $service
  elif [ -f $pidfile ] && read -r p since <$pidfile && [ "$(start_time "$p")" = "${since:-none}" ]; then
    echo "$p"
  else
    echo 0
  fi
}

start() {
  if systemd; then
    systemctl enable --now $service
  elif [ "$(pid)" = 0 ]; then
    touch $log
    umask 022 # older releases cannot create sandboxes under 077
    setsid $bin start --data $data </dev/null >>$log 2>&1 &
    echo "$! $(start_time $!)" >$pidfile
  fi
}

stop() {
  if systemd; then
    systemctl stop $service || [ "$(pid)" = 0 ]
  else
    ticks=0
    while p=$(pid); [ "$p" != 0 ]; do
      case $ticks in
      0) kill "$p" || true ;;
      39450) kill -9 "$p" || true ;; # after the unit's 690 s and the default stop_limit
      39500) fail "process $p does not exit" ;;
      esac
      ticks=$((ticks + 1))
      sleep 0.2
    done
  fi
  [ ! -f $data/lock ] || flock -w 10 $data/lock true || fail "$data is used by a node that deploy did not start: stop it first"
}

replace() {
  [ -f $bin.previous ] || ln $bin $bin.previous
  mv $bin.new $bin
}

# Whether the unit gives the node the secret of a sealed directory.
unit_unseals() {
  systemd || return 1
  settings=$(systemctl cat $service 2>/dev/null | grep -v '^[[:space:]]*[#;]') || return 1
  {
    echo "$settings"
    echo "$settings" | sed -n 's/^[[:space:]]*EnvironmentFile=-\{0,1\}//p' | while read -r file; do grep -sv '^[[:space:]]*#' "$file" || true; done
  } | grep -qE 'Credential(Encrypted)?=holdfast-seal|HOLDFAST_(UNSEAL_FILE|SEAL_PASSPHRASE)='
}

install_e2fsprogs() {
  if command -v apt-get >/dev/null; then
    # NEEDRESTART_SUSPEND: installing must not restart any service.
    export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
    set -- apt-get -qq -y -o DPkg::Lock::Timeout=30
    "$@" install e2fsprogs || { "$@" update && "$@" install e2fsprogs; }
  elif command -v dnf >/dev/null; then dnf -q -y install e2fsprogs
  elif command -v yum >/dev/null; then yum -q -y install e2fsprogs
  elif command -v zypper >/dev/null; then zypper -q -n install e2fsprogs
  elif command -v apk >/dev/null; then apk add -q e2fsprogs e2fsprogs-extra
  else echo "no known package manager"
  fi
}
lacks_e2fsprogs() { ! { command -v mkfs.ext4 && command -v e2fsck && command -v resize2fs; } >/dev/null; }
brings_e2fsprogs() { [ $name = holdfast ] && lacks_e2fsprogs; } # once for each host
has_worker() { [ $name = holdfast ] && [ -f /var/lib/holdfast-worker/node.crt ]; }
generations() {
  separator=
  [ $name != holdfast ] || for cert in /var/lib/holdfast-worker-[1-9]*/node.crt; do
    number=${cert%/*}
    number=${number#/var/lib/holdfast-worker-}
    case $number in *[!0-9]*) continue ;; esac
    printf %s "$separator$number"
    separator=,
  done
}
has_drop_ins() {
  etc=/etc/systemd
  for file in "$etc/system/$1.service.d"/*.conf "$etc/system.control/$1.service.d"/*.conf; do
    [ ! -e "$file" ] || return 0
  done
  return 1
}

action=$1
shift
case $action in
inspect)
  for tool in base64 flock install mktemp setsid sha256sum; do
    command -v $tool >/dev/null || fail "$tool is missing: install coreutils and util-linux"
  done
  flag() { if "$@"; then echo true; else echo false; fi; }
  cat <<END
{"HasWorker": $(flag has_worker), "Cordoned": $(flag test -f $data/deploy-cordoned), "Unit": "$(checksum $unit)",
"Systemd": $(flag systemd), "PID": $(pid), "Installed": "$(checksum $bin)", "Staged": "$(checksum $bin.new)",
"LacksE2fsprogs": $(flag brings_e2fsprogs), "GVisor": "$([ ! -f $gvisor/CHECKSUM ] || cat $gvisor/CHECKSUM)",
"Client": "$(checksum $client)",
"CanRollBack": $(flag test -f $bin.previous), "Held": $(flag test -f $data/hold-feature-level),
"Halting": $(flag test -f $data/deploy-halting),
"Paused": $(if [ -f $data/deploy-paused ]; then cat $data/deploy-paused; else echo null; fi),
"Drained": $(flag test -f $data/deploy-drained), "Unverified": $(flag test -f $data/deploy-unverified),
"Generations": [$(generations)], "Removed": $(flag test -f $data/removed), "Replaced": $(flag test -f $data/replaced),
"Sealed": $(flag test -f $data/keys.sealed), "Succeeding": $(flag test -f $data/deploy-succeeding),
"HasDropIns": $(flag has_drop_ins $service), "HasGenerationDropIns": $(flag has_drop_ins holdfast-worker@),
"Certificate": "$(encoded $data/node.crt)", "Config": "$(encoded $data/config.yaml)"}
END
  ;;
stage) # Verifies root's copy, which the login user can no longer change.
  install -D -m 755 "$1" $bin.new
  [ "$(checksum $bin.new)" = "$2" ] || { rm $bin.new; fail "the uploaded binary has the wrong checksum"; }
  sync $bin.new
  ;;
client)
  install -D -m 755 "$1" $client.new
  [ "$(checksum $client.new)" = "$2" ] || { rm $client.new; fail "the uploaded client has the wrong checksum"; }
  sync $client.new
  mv $client.new $client
  ;;
gvisor) # Sandboxes that are running keep the files that they have open.
  rm -rf $gvisor.new $gvisor.old
  install -d -m 755 "${gvisor%/*}" $gvisor.new
  install -m 600 "$1" $gvisor.new/archive
  [ "$(checksum $gvisor.new/archive)" = "$2" ] || { rm -r $gvisor.new; fail "the uploaded gVisor has the wrong checksum"; }
  tar -C $gvisor.new --no-same-owner -xf $gvisor.new/archive
  rm $gvisor.new/archive
  chmod -R 755 $gvisor.new
  echo "$2" >$gvisor.new/CHECKSUM
  sync -f $gvisor.new
  [ ! -e $gvisor ] || mv $gvisor $gvisor.old
  mv $gvisor.new $gvisor
  rm -rf $gvisor.old
  ;;
validate)
  config=$(mktemp)
  trap 'rm -f "$config"' EXIT
  cat >"$config"
  "$bin$1" config validate --quiet --config "$config"
  ;;
install) mv $bin.new $bin ;;
config) receive $data/config.yaml 600 "$1" ;;
unit)
  [ -e $unit ] || receive $unit 644 "$1"
  systemctl daemon-reload
  ;;
replace-unit)
  receive $unit 644 "$1"
  systemctl daemon-reload
  ;;
sysctl) # Containers refuse these settings; the node then warns at startup.
  file=/etc/sysctl.d/90-holdfast.conf
  [ -e $file ] || [ $name != holdfast ] || { receive $file 644 "$1"; sysctl -q -e -p $file || true; }
  ;;
e2fsprogs)
  output=$(umask 022 && install_e2fsprogs 2>&1 </dev/null) || true
  ! lacks_e2fsprogs || fail "$(echo "$output" | tail -n 1)"
  ;;
needrestart) [ -e $needrestart ] || (umask 022 && receive $needrestart 644 "$1") ;;
unseal) # Opens the keys as a starting node would.
  [ ! -f $data/keys.sealed ] || unit_unseals || $bin audit key --data $data </dev/null >/dev/null
  ;;
init) exec $bin init --json --data $data ;;
join) exec $bin join --json --data $data --join-token-file - ;;
api) exec $bin --json --socket $data/holdfast.sock "$@" ;;
pid | start) $action ;;
log) if systemd; then journalctl -q -u $service -n 8 -o cat; else tail -n 8 $log; fi ;;
mark) touch "$data/deploy-$1" ;;
unmark) rm -f "$data/deploy-$1" ;;
paused) receive $data/deploy-paused 600 "$1" ;;
replace) replace ;;
upgrade)
  touch $data/deploy-unverified
  echo "$1" >$data/hold-feature-level
  stop
  replace
  start
  ;;
succeed) # Arguments: the feature level, and the predecessor's binary.
  touch $data/deploy-unverified $data/deploy-succeeding
  echo "$1" >$data/hold-feature-level
  install -m 755 "$2" $bin.previous
  ;;
clean) # Deletes a worker that holds nothing. The first on a host keeps its identity, and gets the binary in $1 for the command line.
  if [ -n "$generation" ]; then
    rm -f $data/node.crt
    [ ! -d $data ] || find $data -xdev -delete
    rm -rf "${bin%/*}" $log $pidfile $needrestart
  else
    find $data/ -xdev -mindepth 1 ! -path $data/node.crt ! -path $data/removed ! -path $data/replaced -delete
    [ "$(checksum "$1")" = "$(checksum $bin)" ] || { install -m 755 "$1" $bin.new && mv $bin.new $bin; }
    rm -f $bin.new
  fi
  ;;
rollback)
  touch $data/deploy-unverified
  stop
  [ ! -f $bin.previous ] || [ $bin.previous -ef $bin ] || mv $bin.previous $bin
  rm -f $bin.previous $data/hold-feature-level $data/deploy-succeeding
  start
  ;;
commit) rm -f $bin.previous $bin.new $data/deploy-succeeding ;;
release) rm -f $data/hold-feature-level ;;
down)
  stop
  if systemd && systemctl is-enabled --quiet $service; then systemctl disable $service; fi
  ;;
purge) # The directory may be a mount point or a symlink.
  rm -f $data/node.crt
  [ ! -d $data ] || find $data/ -xdev -mindepth 1 -delete
  [ ! -f $gvisor/CHECKSUM ] || rm -rf $gvisor
  rm -f $bin $bin.new $bin.previous $unit $needrestart $log $pidfile
  [ $name != holdfast ] || rm -f $client $client.new
  [ -z "$generation" ] || { rm -rf "${bin%/*}"; rmdir $data 2>/dev/null || true; }
  if systemd; then systemctl daemon-reload; fi
  ;;
*) fail "unknown action $action" ;;
esac
