"""Runs a function as two tasks that wait for each other, and outlast the leader."""

import time
from pathlib import Path

import submitit


def meet() -> tuple[int, int, int]:
    job = submitit.JobEnvironment()
    print("this is rank", job.global_rank)
    Path(f"rank{job.global_rank}").touch()
    while not Path("killed").exists():
        if Path("rank0").exists() and Path("rank1").exists():
            Path("kill-the-leader").touch()
        time.sleep(0.1)
    return job.global_rank, job.local_rank, job.num_tasks


executor = submitit.AutoExecutor(folder="logs", cluster="slurm")
executor.update_parameters(timeout_min=60, mem_gb=0.25, tasks_per_node=2)
job = executor.submit(meet)
assert job.results() == [(0, 0, 2), (1, 1, 2)], job.stderr()
for rank in range(2):
    assert f"this is rank {rank}" in job.task(rank).stdout()
