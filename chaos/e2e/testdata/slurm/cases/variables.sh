# What a script finds in its environment.
cat >job.sh <<'END'
#!/bin/bash
#SBATCH --job-name=vars --output=%x-%a.log
same='ARRAY_TASK_.*|CPUS_.*|JOB_(NAME|PARTITION|CPUS_PER_NODE|NUM_NODES|USER|UID|GID)|MEM_.*|NTASKS.*|NPROCS|NNODES|TASKS_PER_NODE|PROCID|LOCALID|NODEID|SUBMIT_DIR|CLUSTER_NAME|RESTART_COUNT'
env | grep -E "^SLURM_($same)=" | sort
printf '<%s>\n' "$@" "$PLAIN" "$LINES_OF_TEXT" "${EMPTY-unset}" "${ADDED-unset}" "$(printenv odd.name)" "$HOME" "$PWD" "$(id -u)" "$(umask)" "$ENVIRONMENT"
[ "$SLURM_JOB_ID" = "$SLURM_JOBID" ] && [ "$SLURM_JOB_NODELIST" = "$SLURMD_NODENAME" ] && echo consistent
module load example && echo "$LOADED"
echo "$SLURM_JOB_ID" >>ids
cat
END
module() { LOADED="$2 is 'loaded'"; }
export -f module
export PLAIN='a "b" $c \d' LINES_OF_TEXT=$'one\ntwo\xff' EMPTY=
umask 027
id=$(env odd.name=kept sbatch --parsable --mem=100 job.sh 'two words' '' '$x' --time=1) && outcome
submit -J array --array=2-6:2 -n 2 -c 2 --mem-per-cpu=20 --export=ALL,ADDED=1,PLAIN=replaced job.sh && outcome 3
submit -J cores --ntasks-per-node=3 job.sh && outcome
sort -u ids | wc -l
rm ids
