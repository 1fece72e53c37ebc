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
  if [ -e again.$1 ]; then rm again.$1 && scontrol requeue $SLURM_JOB_ID; fi
done
[ "${SLURM_ARRAY_TASK_ID-1}" = 1 ] || exit 0
exit $2
END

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
submit() { id[$1]=$(sbatch --parsable --mem=20 -o /dev/null "${@:4}" job.sh "$1" "$2" "$3") || exit; }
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
