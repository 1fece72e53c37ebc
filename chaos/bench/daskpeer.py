"""Runs /bin/echo x on a local Dask cluster, and prints how many seconds that took."""

import subprocess
import sys
import time

from distributed import Client, LocalCluster


def echo(times: int) -> bytes:
    return b"".join(subprocess.check_output(["/bin/echo", "x"]) for _ in range(times))


def main(tasks: int, batch: int) -> None:
    batches = [min(batch, tasks - done) for done in range(0, tasks, batch)]
    # Like holdfast's cluster, this one has three workers and is warm before the clock starts.
    with (
        LocalCluster(host="127.0.0.1", dashboard_address=None, n_workers=3) as cluster,
        Client(cluster) as client,
    ):
        client.gather(client.map(echo, [1] * 20, pure=False))
        begun = time.monotonic()
        outputs = client.gather(client.map(echo, batches, pure=False))
        took = time.monotonic() - begun
    if b"".join(outputs) != b"x\n" * tasks:
        sys.exit("the outputs are wrong")
    print(took)


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
