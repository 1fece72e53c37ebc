# Log files, the working directory and the home.
both='echo out; echo err >&2'
submit --wrap "$both" && outcome && mv "slurm-$id.out" default
submit --array=1,2 --wrap "$both" && outcome 2 && cat "slurm-${id}_"[12].out && rm "slurm-$id"_*
submit -e only-errors --wrap "$both" && outcome && mv "slurm-$id.out" only-output
submit -J name -o '%x-%8j-%a-%3t-%u-%s-%%-%z' --wrap "$both" && outcome && ls name-* | sed "s/$(printf %08d "$id")/ID/" && rm name-*
submit -o 'plain\%j' --wrap "$both" && outcome
echo old | tee emptied >appended
submit -o emptied --wrap "$both" && outcome
submit -o appended --open-mode=append --wrap "$both" && outcome
mkdir sub && echo input >sub/in
submit -D sub -i in -o out --wrap 'cat; pwd; echo $SLURM_SUBMIT_DIR; cp in ~/copied' && outcome && mv ~/copied .

# A log grows while its job runs, and the job has the script as it was submitted.
printf '#!/bin/sh\necho begun\nuntil [ -e go ]; do sleep 0.1; done\nexit 3\n' >job.sh
submit --hold -o growing job.sh
echo changed >job.sh
scontrol release "$id"
await grep begun growing
touch go && outcome
printf '#!/bin/sh\necho piped\nexit 7\n' | try sbatch --quiet --wait -o piped
sbatch -o /dev/null --wrap true | tr -d 0-9
