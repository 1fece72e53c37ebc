# shellcheck shell=bash
# Each script in cases runs after this one, on Slurm and on holdfast, in an empty directory.
# What it prints, and the files that it leaves, must be the same.

# try COMMAND... also prints the exit code.
try() { "$@"; echo "exit $?"; }
# refused COMMAND... prints only the exit code, since the messages differ.
refused() { "$@" >/dev/null 2>&1; echo "exit $?"; }
# submit OPTION... sets id.
submit() { id=$(sbatch --parsable "$@" 2>/dev/null) || echo "refused: $*"; }
# await COMMAND... repeats a command until it succeeds.
await() {
  for _ in $(seq 700); do "$@" >/dev/null 2>&1 && return || sleep 0.25; done
  echo "gave up on: $*"
  exit 1
}
gone() { local rows && rows=$(squeue -h -j "$id") && [ -z "$rows" ]; }
# Slurm's accounting lags behind its queue, so it is asked until it has all elements.
accounted() {
  [ -n "$(sacct -nXP -o State -j "$id")" ] || return
  [ "$(sacct -nXP -o State -j "$id" | grep -vc CANCELLED)" -ge "$1" ] && ! sacct -nP -o State -j "$id" | grep -E 'PENDING|RUNNING|REQUEUED'
}
finish() { await gone && await accounted "$1"; }
# anonymous takes the job's ID out of the first column.
anonymous() { sed -E "s/^ *$id(\S*) */ID\1 /; s/CANCELLED by [0-9]+/CANCELLED/; s/ $//"; }
# outcome [COUNT] waits for the job, of which COUNT elements are not cancelled, and prints how it has ended.
outcome() { finish "${1-1}" && sacct -nXP -o JobID,State,ExitCode -j "$id" | anonymous | sort; }
