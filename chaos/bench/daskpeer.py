"""Runs /bin/echo x on a local Dask cluster, and prints how many seconds that took."""

import subprocess
import sys
import time

from distributed import Client, LocalCluster


def echo(_: int) -> bytes:
    return subprocess.check_output(["/bin/echo", "x"])


def main(tasks: int) -> None:
    # Like holdfast's cluster, this one has three workers and is warm before the clock starts.
    with (
        LocalCluster(host="127.0.0.1", dashboard_address=None, n_workers=3) as cluster,
        Client(cluster) as client,
    ):
        client.gather(client.map(echo, range(20), pure=False))
        begun = time.monotonic()
        outputs = client.gather(client.map(echo, range(tasks), pure=False))
        took = time.monotonic() - begun
    if outputs != [b"x\n"] * tasks:
        sys.exit("the outputs are wrong")
    print(took)


if __name__ == "__main__":
    main(int(sys.argv[1]))
