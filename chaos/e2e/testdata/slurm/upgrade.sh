#!/bin/bash
# Usage: upgrade.sh RELEASED CURRENT DIR
# Each release's commands submit, signal and requeue the other's jobs, before and after a node reaches level 12.
set -eE
old=$1 new=$2 top=$3
trap 'echo "line $LINENO has failed"; tail ./*' ERR
trap 'kill $node; wait' EXIT
chmod 755 "$top"
install -d -o 4001 -g 4001 "$top/ada"
cd "$top/ada"
export HOLDFAST_SOCKET=$top/node/holdfast.sock

await() {
  for _ in $(seq 300); do "$@" >/dev/null 2>&1 && return || sleep 0.1; done
  echo "gave up on: $*"
  return 1
}
serve() {
  "$1" dev --data "$top/node" --host-account "ada:4001:4001:$top/ada" &
  node=$!
  await "$1" whoami
}
submit() { "$1" slurm sbatch --parsable --export=PATH --mem=32 -o %j --open-mode=append "${@:2}"; }
loop='trap "echo signalled" USR1; echo "run ${SLURM_RESTART_COUNT-0}"; while :; do srun sleep 0.2; done'
# control CLIENT JOB
control() {
  await grep 'run 0' "$2"
  "$1" slurm scancel --batch --signal USR1 "$2"
  await grep signalled "$2"
  "$1" slurm scontrol requeue "$2"
  await grep 'run 1' "$2"
  grep 'DUE TO JOB REQUEUE' "$2"
  "$1" slurm scancel "$2"
  [ "$("$1" slurm srun echo interactive </dev/null)" = interactive ]
}

serve "$old"
control "$new" "$(submit "$new" --wrap "$loop")"
queued=$(submit "$old" --hold --wrap "$loop")
kill $node
wait
echo 11 >"$top/node/hold-feature-level"
serve "$new"
"$new" slurm scontrol release "$queued"
control "$old" "$(submit "$new" --wrap "$loop")"
rm "$top/node/hold-feature-level"
await submit "$new" --test-only --begin=noon --wrap true
control "$new" "$queued"
control "$old" "$(submit "$new" --wrap "$loop")"

# What the released client has submitted is only named as stale too.
first=$(submit "$old" -J one --array=1 --wrap 'touch begun; until [ -e go ]; do sleep 0.1; done')
await test -e begun
later="$(submit "$old" -J one -d singleton --wrap true) $(submit "$old" -d "afterok:${first}_1" --wrap true)"
later+=" $(submit "$old" --no-requeue -d "afterok:$first" --wrap true)"
touch go
for id in $later; do "$new" job wait "j$id"; done
[ "$("$old" slurm scontrol requeue "$first" 2>&1 | grep -c 'does not run again')" = 3 ]
