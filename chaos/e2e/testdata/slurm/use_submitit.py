"""Runs functions through submitit: one that is preempted, and an array that outlasts the leader."""

import subprocess
import time
from pathlib import Path

import submitit


def await_file(name: str) -> None:
    while not Path(name).exists():
        time.sleep(0.1)


class Training(submitit.helpers.Checkpointable):
    def __init__(self) -> None:
        self.starts = 0

    def __call__(self) -> int:
        self.starts += 1
        Path("training").touch()
        if self.starts == 1:
            await_file("never")
        return self.starts


def square(n: int) -> int:
    await_file("killed")
    return n * n


executor = submitit.AutoExecutor(folder="logs")
assert executor.cluster == "slurm", executor.cluster
executor.update_parameters(
    timeout_min=60, slurm_partition="spare", mem_gb=0.25, slurm_array_parallelism=2
)

training = executor.submit(Training())
await_file("training")
subprocess.run(
    ["sbatch", "--wait", "--array=1-3", "--output=/dev/null", "--wrap=sleep 3"],
    check=True,
)
assert training.result() == 2, training.stdout()

squares = executor.map_array(square, range(6))
assert squares[5].watcher.get_state(squares[5].job_id, mode="force") == "PENDING"
Path("kill-the-leader").touch()
assert [job.result() for job in squares] == [0, 1, 4, 9, 16, 25]
