# submitit reads the job's nodes and each task's ranks from Slurm's variables.
cat >use.py <<'END'
import submitit


def place():
    job = submitit.JobEnvironment()
    return job.global_rank, job.node, job.local_rank, job.num_nodes, job.num_tasks, job.hostname, job.hostnames


executor = submitit.SlurmExecutor(folder="logs")
executor.update_parameters(nodes=3, ntasks_per_node=2, gpus_per_node=1, time=10, mem="1G")
for result in executor.submit(place).results():
    print(result)
END
~/submitit/bin/python use.py && rm -r logs
