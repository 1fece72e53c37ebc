# The time limit, and the signal before it. Slurm checks both only every half minute.
cat >job.sh <<'END'
#!/bin/bash
#SBATCH --time=1 --signal=B:USR1@45 --output=log
trap 'echo warned >>signals' USR1
while :; do sleep 0.2; done
END
submit job.sh && outcome
grep -c 'JOB.*DUE TO TIME LIMIT' log && rm log
