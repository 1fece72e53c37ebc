# Steps of several tasks.
cat >job.sh <<'END'
#!/bin/bash
#SBATCH --ntasks=3 --output=log --error=/dev/null
srun sh -c 'echo $SLURM_PROCID $SLURM_LOCALID $SLURM_NODEID $SLURM_NTASKS $SLURM_GTIDS $SLURM_STEP_NUM_TASKS $SLURM_STEP_ID' | sort
srun -n2 --label sh -c 'echo out; echo err >&2' 2>&1 | sort
srun -n2 --output=out-%t --error=err-%2t sh -c 'echo out $SLURM_PROCID; echo err >&2'
srun --output=shared echo same
srun sh -c 'printf "a "; sleep 0.3; echo line'
seq 100000 | srun cksum
srun --input=shared wc -l
echo only | srun -n2 --label --input=1 sh -c '[ $SLURM_PROCID = 0 ] || cat'
srun sh -c 'exit $((SLURM_PROCID == 1 ? 7 : SLURM_PROCID))'
echo "highest $?"
# Each task is one process: Slurm may kill a shell's child first, and the shell then goes on.
srun --kill-on-bad-exit perl -e 'exit 3 if $ENV{SLURM_PROCID} == 0; sleep 100; print "survived\n"' || echo stopped
srun -n2 perl -e '$SIG{USR1} = sub { $n++ }; open F, ">ready-$ENV{SLURM_PROCID}"; sleep 1 until $n; sleep 1; print "signals $n\n"'
END
submit job.sh
await test -e ready-0 -a -e ready-1
scancel --signal=USR1 "$id"
outcome

echo input | srun --quiet --ntasks=2 --label cat | sort
