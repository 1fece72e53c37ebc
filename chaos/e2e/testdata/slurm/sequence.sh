# shellcheck shell=bash
# The verbs of a generated sequence. Each takes the number of a job within the sequence.
# A job logs each run in a file, and goes on until the sequence lets it end.
mkfifo "$PWD.idle"
exec 9<>"$PWD.idle"
cat >job.sh <<'END'
#!/bin/bash
log=ran.$1.${SLURM_ARRAY_TASK_ID-1}
trap 'echo signal >>$log' USR1
[ "$3" != trap ] || trap 'scontrol requeue $SLURM_JOB_ID; exit' TERM
echo "run ${SLURM_RESTART_COUNT-0}" >>$log
until [ -e end.$1 ]; do
  read -rt 0.3 <>"$PWD.idle"
  if [ -s "$PWD.start.$1" ]; then
    read -r name code options <"$PWD.start.$1" && rm "$PWD.start.$1"
    { srun -J "$name" $options ./task.sh "$name" "$code" "$CUDA_VISIBLE_DEVICES" 2>"$PWD.errors.$name"; echo $? >"exit.$name"; } &
  fi
  if [ -e again.$1 ]; then rm again.$1 && scontrol requeue $SLURM_JOB_ID; fi
done
[ "${SLURM_ARRAY_TASK_ID-1}" = 1 ] || exit 0
exit $2
END
# A step's task logs what it has, with its GPUs as positions among the job's, and goes on until the sequence lets it end.
cat >task.sh <<'END'
#!/bin/bash
gpus=
for gpu in ${CUDA_VISIBLE_DEVICES//,/ }; do [ "$gpu" = "${3%,*}" ] && gpus+=A || gpus+=B; done
echo "step $SLURM_STEP_ID cpus $SLURM_CPUS_ON_NODE gpus $gpus" >"task.$1.$SLURM_PROCID"
until [ -e "end.$1" ]; do read -rt 0.3 <>"$PWD.idle"; done
exit $2
END
chmod +x task.sh

# await PAUSE COMMAND... repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + 150))
  until "${@:2}"; do
    ((SECONDS < deadline)) || { echo "gave up on: ${*:2}" && squeue -t all -j "$(IFS=, && echo "${id[*]}")" && scancel "${id[@]}"; exit 1; }
    read -rt "$1" -u 9
  done
}
has_lines() { [ -e "$1" ] && mapfile lines <"$1" && ((${#lines[@]} >= $2)); }
has_reason() { reason=$(squeue -h -j "${id[$1]}" -o %r) && [ "${reason%%$'\n'*}" = "$2" ]; }

# submit JOB EXIT_CODE KIND OPTION...
submit() {
  local memory=(--mem=20)
  [ "$3" != steps ] || memory=()
  id[$1]=$(sbatch --parsable "${memory[@]}" -o /dev/null "${@:4}" job.sh "$1" "$2" "$3") || exit
}
# update JOB CHANGE... leaves out the messages, which differ.
update() {
  scontrol update "JobId=${id[$1]}" "${@:2}" >/dev/null 2>&1
  echo "update $*: exit $?," "$(squeue -h -j "${id[$1]}" -o '%l %y' | sort -u)"
}
# requeue leaves out the warnings of stale jobs, which Slurm does not give.
requeue() { rm -f "end.$1" && scontrol requeue "${id[$1]}" 2>&1 | grep -v 'is stale'; }
# logged JOB ELEMENTS LINES
logged() { for ((element = 1; element <= $2; element++)); do await 0.1 has_lines "ran.$1.$element" "$3"; done; }
ended() { read -rt 0.5 -u 9; await "${2-1}" has_reason "$1" ''; }
stuck() { await 1 has_reason "$1" DependencyNeverSatisfied; }
# outcome leaves out the signal that has ended a job, and how many elements have shared an end.
outcome() {
  scontrol -o show job "${id[$1]}" | sed -E "s/.*JobState=(\S+).* ExitCode=(\S+).*/$1 \1 \2/; s/(CANCELLED|TIMEOUT) .*/\1/" | sort -u
}

# step JOB NAME EXIT_CODE OPTION... has a job's script start a step.
step() { echo "${*:2}" >"$PWD.next" && mv "$PWD.next" "$PWD.start.$1"; }
# began NAME TASKS
began() { for ((rank = 0; rank < $2; rank++)); do await 0.1 test -s "task.$1.$rank"; done; }
# Slurm's srun says that it waits only once it has done so for a while.
waits() {
  await 0.1 test -e "$PWD.errors.$1"
  read -rt 1 -u 9
  [ ! -e "task.$1.0" ] || echo "$1 has not waited"
}
exited() { await 0.1 test -s "exit.$1"; }
has_steps() { running=$(squeue -hs -j "${id[$1]}" -o %j | grep -vx batch | sort | xargs) && [ "$running" = "${*:2}" ]; }
# listed JOB NAME... waits until exactly these steps run. Slurm frees what a step holds after its srun has exited.
listed() { await 0.7 has_steps "$@"; }
# signal_step JOB NAME OPTION... leaves out errors: Slurm reports one if the step dies quickly.
signal_step() { read -r _ number _ <"task.$2.0" && scancel "${@:3}" "${id[$1]}.$number" 2>/dev/null; }
is_accounted() { rows=$(sacct -nP -j "${id[$1]}" -o JobID,JobName,State,ExitCode,DerivedExitCode,NTasks,AllocTRES) && [[ $rows && ! $rows =~ RUNNING|PENDING|REQUEUED ]]; }
# accounted leaves out how the script of a cancelled job has ended, and who has cancelled.
accounted() {
  read -rt 3 -u 9 # Slurm's accounting lags, and may still have an earlier run
  await 1 is_accounted "$1"
  sed -E "s/^${id[$1]}/ID/; s/ by [0-9]+//; s/^(ID.batch.batch.CANCELLED).[0-9:]+/\1/" <<<"$rows"
}
