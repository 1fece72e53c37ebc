#!/bin/bash
# Usage: oracle.sh DIR CPUS GPUS
# Runs Debian's Slurm with accounting until SIGTERM. It needs root and a network
# namespace of its own, and keeps everything in DIR. DIR/ready appears when it takes jobs.
set -eu
dir=$1 host=$(hostname -s)
export SLURM_CONF=$dir/slurm.conf
ip address add 127.0.0.2/8 dev lo # with only 127.0.0.1, glibc resolves nothing for Slurm
mkdir -p "$dir/state" "$dir/spool"
# Any device files can stand in for GPUs.
gres=
for ((n = 0; n < $3; n++)); do
  mknod "$dir/gpu$n" c 1 3
  echo "Name=gpu File=$dir/gpu$n" >>"$dir/gres.conf"
  gres=" Gres=gpu:$3"
done
cat >"$SLURM_CONF" <<END
ClusterName=holdfast
SlurmctldHost=$host(127.0.0.1)
AuthType=auth/none
# A requeued job waits this long.
AuthInfo=cred_expire=5
CredType=cred/none
StateSaveLocation=$dir/state
SlurmdSpoolDir=$dir/spool
SlurmctldPidFile=$dir/slurmctld.pid
SlurmdPidFile=$dir/slurmd.pid
ProctrackType=proctrack/linuxproc
MpiDefault=none
MailProg=/bin/true
KillWait=5
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SchedulerParameters=batch_sched_delay=0,sched_min_interval=0,sched_interval=1
SlurmdParameters=config_overrides
AccountingStorageType=accounting_storage/slurmdbd
AccountingStorageHost=127.0.0.1
AccountingStorageTRES=gres/gpu
DefMemPerCPU=128
GresTypes=gpu
NodeName=node1 NodeAddr=127.0.0.1 NodeHostname=$host CPUs=$2 RealMemory=8192$gres
PartitionName=batch Nodes=node1 Default=YES
PartitionName=short Nodes=node1 MaxTime=30 DefaultTime=10
END
cat >"$dir/slurmdbd.conf" <<END
AuthType=auth/none
DbdHost=$host
DbdAddr=127.0.0.1
PidFile=$dir/slurmdbd.pid
StorageType=accounting_storage/mysql
StorageHost=127.0.0.1
END
chmod 600 "$dir/slurmdbd.conf"

# Jobs end first, because a slurmstepd would outlive the daemons.
stop() {
  timeout 5 scancel --partition batch || true
  for _ in $(seq 50); do [ -n "$(timeout 2 squeue --noheader)" ] && sleep 0.2 || break; done
  for pid in $(jobs -p | tac); do kill "$pid" && wait "$pid" || true; done
}
trap stop EXIT
trap exit TERM
await() {
  for _ in $(seq 300); do "$@" >/dev/null 2>&1 && return || sleep 0.2; done
  echo "gave up on: $*" >&2
  exit 1
}
idle() { [ "$(sinfo --noheader --partition batch --format %T)" = idle ]; }

database=(--no-defaults --datadir="$dir/db" --user=root --innodb-flush-method=nosync)
mariadb-install-db "${database[@]}" --skip-test-db >/dev/null
mariadbd "${database[@]}" --socket="$dir/db.sock" --pid-file="$dir/db.pid" --bind-address=127.0.0.1 --skip-grant-tables &
await mariadb-admin --no-defaults --socket="$dir/db.sock" ping
slurmdbd -D &
await sacctmgr list cluster
slurmctld -D &
slurmd -D -N node1 &
await idle
touch "$dir/ready"
wait
