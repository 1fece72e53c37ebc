# Sourced by ./check: the life of a spot machine that has the cloud-init file of docs/operate/cloud.md.
# The machine is a container with its own systemd, disk and network, so that it can reboot and
# power off while the server runs on. Each step needs install_packages and spot_boot.
spot_steps=(spot_boot spot_task spot_crash spot_reset spot_reboot spot_shutdown spot_removed spot_idle spot_refused)
machine=/var/tmp/machine
root=$machine/root

diagnose_machine() {
  [ -d $root ] || return 0
  tail -n 20 $machine/{power,console} $root/var/log/cloud-init-output.log
  journalctl -n 40 -D $root/var/log/journal
}

make_machine() {
  mkdir -p $machine/{root,upper,work,data}
  mount -t overlay -o lowerdir=/,upperdir=$machine/upper,workdir=$machine/work overlay $root
  # Only the package is to be left of the VM's and the host's services and state.
  rm -rf $root/etc/{cloud,systemd/system,rc?.d,resolv.conf} $root/var/lib/{cloud,holdfast} $root/var/log/journal
  mkdir -p $root/etc/systemd/system $root/var/lib/holdfast $root/var/log/journal
  mount --bind $machine/data $root/var/lib/holdfast # sandboxes need more of a file system than an overlay has
  tar -C $root --keep-directory-symlink -xf "$cloud_init"
  rm $root/etc/init.d/cloud-*
  systemctl --root=$root enable cloud-init-local cloud-init cloud-config cloud-final
  systemctl --root=$root mask systemd-tmpfiles-setup getty.target timers.target
  systemctl --root=$root set-default multi-user.target

  # cloud-init reads a local seed, and looks for no cloud. The modules that are left out
  # set up users, SSH and apt, which takes minutes when emulated.
  cat >$root/etc/cloud/cloud.cfg.d/99-check.cfg <<'YAML'
datasource_list: [NoCloud]
network: {config: disabled}
cloud_init_modules: [bootcmd, write-files]
cloud_config_modules: [runcmd]
cloud_final_modules: [write-files-deferred, scripts-per-boot, scripts-user, final-message]
YAML

  echo spot >$root/etc/hostname
  # The machine's only route leads to the VM.
  ip netns add spot
  ip link add spot type veth peer name eth0 netns spot
  ip address add 192.0.2.254/24 dev spot
  ip link set spot up
  ip -n spot address add 192.0.2.2/24 dev eth0
  ip -n spot link set eth0 up
  # No server listens at the name's first address.
  printf '%s\n' '127.0.0.1 localhost spot' '192.0.2.254 holdfast.internal' "$server holdfast.internal" >$root/etc/hosts
}

# seed_machine follows the manual: it creates the token, and puts it in the cloud-init file.
seed_machine() {
  local seed=$root/var/lib/cloud/seed/nocloud create token
  create=$(grep '^holdfast token create .*--join-addr' docs/operate/cloud.md)
  token=$($create --name spot)
  mkdir -p $seed
  echo 'instance-id: spot' >$seed/meta-data
  sed -n '/^#cloud-config$/,/^```$/p' docs/operate/cloud.md | sed "\$d; s/JOIN_TOKEN/$token/" >$seed/user-data
}

# The kernel ends a container's PID 1 with SIGHUP for a reboot, and with SIGINT for a power-off.
power_on() {
  echo on >$machine/power
  : >$machine/console
  (
    status=0
    nsenter --net=/run/netns/spot unshare --pid --fork --mount --uts --ipc .ci/debian/machine $root $machine/console || status=$?
    case $status in
    129) echo rebooted ;;
    130) echo off ;;
    *) echo killed ;;
    esac >$machine/power
  ) </dev/null &
}
power() { cat $machine/power; }
machine_pid() { pgrep -P "$(pgrep -of '^unshare --pid .*debian/machine')"; }
in_machine() { nsenter --all --target "$(machine_pid)" "$@"; }
cut_power() {
  kill -KILL "$(machine_pid)"
  within 60 prints killed power
}

worker() { holdfast nodes list --json | python3 -ISc '
import json, sys
print(*(n["id"] for n in json.load(sys.stdin)["nodes"] if n["role"] == "worker"))'; }
on_worker() { holdfast run --constraint pool=spot "$@"; }
worker_runs_tasks() { prints hello on_worker --queue-timeout 100s -- echo hello; }
# Only the worker has a note at first, because the next save is up to 30 seconds away.
write_note() { holdfast workspace exec spot -- sh -c "echo $1 >note && sync"; }
note_is() { within 120 prints "$1" holdfast workspace exec spot -- cat note; }

spot_boot() {
  holdfast settings set workers.pools '[{name: spot, labels: {pool: spot}}]'
  make_machine
  seed_machine
  power_on
  within 120 test -e $root/var/lib/cloud/instances/spot/boot-finished
  in_machine grep -F '"errors": []' /run/cloud-init/result.json
  in_machine grep -F DataSourceNoCloud /run/cloud-init/result.json
  prints 0 awk '/\[WARNING\]/ { n++ } END { print n + 0 }' $root/var/log/cloud-init.log # such as a breach of the schema
  worker | grep .
}

spot_task() {
  worker_runs_tasks
  holdfast workspace create spot --constraint pool=spot
}

spot_crash() {
  before=$(worker)
  write_note crash
  in_machine systemctl kill --kill-whom=main --signal=KILL holdfast
  note_is crash
  prints 1 in_machine systemctl show --value -p NRestarts holdfast
  prints on power
  prints "$before" worker
}

spot_reset() {
  before=$(worker)
  write_note reset
  cut_power
  power_on
  note_is reset
  prints "$before" worker
}

spot_reboot() {
  write_note reboot
  in_machine systemctl reboot
  within 120 prints rebooted power
  prints "" worker
  power_on
  note_is reboot
  # The later boots are much faster without cloud-init, which has nothing to do in them.
  within 60 in_machine systemctl is-active cloud-final
  touch $root/etc/cloud/cloud-init.disabled
}

spot_shutdown() {
  task=$(on_worker --detach -- sh -c '[ $HOLDFAST_ATTEMPT = 1 ] || exec echo again; trap "" TERM; echo first; sleep 600')
  within 60 prints first holdfast logs "$task"
  write_note shutdown
  in_machine systemctl poweroff
  within 25 prints "" worker # the file's notice
  within 120 prints off power
  prints first holdfast logs --attempt 1 "$task"
  power_on
  note_is shutdown
  holdfast wait "$task"
  prints again holdfast logs "$task"
  holdfast workspace delete spot
}

spot_removed() {
  cut_power
  holdfast settings set workers.remove_after 1s
  within 120 prints "" worker
  holdfast settings set workers.remove_after 5m
  [ -e $machine/data/node.crt ] && [ ! -e $machine/data/removed ] || return
  power_on
  within 180 prints off power
  prints "" worker
}

spot_idle() {
  sed -i 's/HOLDFAST_IDLE_EXIT=5m/HOLDFAST_IDLE_EXIT=10s/' $root/etc/systemd/system/holdfast.service.d/spot.conf
  power_on
  worker_runs_tasks
  within 120 prints off power
  prints "" worker
}

spot_refused() {
  holdfast token revoke "$(holdfast token list | awk '/ spot / { print $1 }')"
  power_on
  within 180 prints off power
  grep -a 'the cluster refused this node' $machine/console
}
