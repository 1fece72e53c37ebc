# Signals, cancelling and requeueing.
cat >job.sh <<'END'
#!/bin/bash
trap 'echo script got USR1 >>"$1"' USR1
trap 'echo script got TERM >>"$1"; exit' TERM
srun sh -c "trap 'echo step got USR2 >>$1' USR2; touch $1; while :; do sleep 0.1; done" &
while :; do sleep 0.1; done
END
submit -o log job.sh signals
await test -e signals
scancel --batch --signal=USR1 "$id" && await grep USR1 signals
scancel "$id" --signal SIGUSR2 && await grep USR2 signals
scancel "$id" && outcome 0
grep -c 'JOB.*CANCELLED AT' log && rm log

submit -o /dev/null --no-requeue --wrap 'touch started; sleep 100'
await test -e started
refused scontrol requeue "$id"
scancel "$id" && outcome 0
