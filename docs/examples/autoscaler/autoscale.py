"""Starts ephemeral workers as local processes while work waits for their pool.

It never stops one: each exits when it has been idle. For a cloud, replace
start_worker with a call that adds a machine. See docs/operate/cloud.md.
"""

import argparse
import json
import math
import os
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from typing import Any

WORKER_CPU_MILLIS = 1000
WORKER_MEMORY_BYTES = 1 << 30


@dataclass
class Worker:
    node_id: str
    data: str
    process: subprocess.Popen[bytes]


def holdfast(*args: str) -> dict[str, Any]:
    return json.loads(subprocess.check_output(["holdfast", *args, "--json"]))


def workers_wanted(pool: str, workers: list[Worker]) -> int:
    """Returns how many workers to add, beyond those that are still starting."""
    nodes = holdfast("nodes", "list")["nodes"]
    started = {n["id"] for n in nodes if n.get("version")}
    starting = sum(w.node_id not in started for w in workers)
    waiting = [
        g["waiting"]
        for g in holdfast("cluster", "demand")["groups"]
        if g.get("pool") == pool
    ]
    by_cpu = sum(w["cpu_millis"] for w in waiting) / WORKER_CPU_MILLIS
    by_memory = sum(w["memory_bytes"] for w in waiting) / WORKER_MEMORY_BYTES
    return math.ceil(max(by_cpu, by_memory)) - starting


def start_worker(args: argparse.Namespace, slot: int) -> Worker:
    data = tempfile.mkdtemp(prefix="worker-")
    node = [f"--data={data}", f"--name={args.pool}-{slot}", "--listen=127.0.0.1:0"]
    try:
        joined = holdfast("join", *node, f"--join-token-file={args.token_file}")
    except subprocess.CalledProcessError:
        shutil.rmtree(data)
        raise
    env = os.environ | {
        "HOLDFAST_IDLE_EXIT": args.idle_exit,
        "HOLDFAST_LABELS": f"pool={args.pool}",
        "HOLDFAST_CPU_MILLIS": str(WORKER_CPU_MILLIS),
        "HOLDFAST_MEMORY_BYTES": str(WORKER_MEMORY_BYTES),
        # A worker clears away what a killed one has left in its cgroup.
        "HOLDFAST_CGROUP": f"autoscale-{os.getpid()}-{slot}",
    }
    process = subprocess.Popen(["holdfast", "start", *node], env=env)
    print("started", joined["node_id"], process.pid, flush=True)
    return Worker(joined["node_id"], data, process)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("token_file", help="holds an ephemeral join token")
    parser.add_argument("--pool", default="spot")
    parser.add_argument("--max-workers", type=int, default=8)
    parser.add_argument("--idle-exit", default="1m")
    args = parser.parse_args()
    workers: dict[int, Worker] = {}
    while True:
        for slot, worker in list(workers.items()):
            if worker.process.poll() is not None:
                print("ended", worker.node_id, worker.process.returncode, flush=True)
                shutil.rmtree(worker.data, ignore_errors=True)
                del workers[slot]
        free = [slot for slot in range(args.max_workers) if slot not in workers]
        try:
            wanted = workers_wanted(args.pool, list(workers.values()))
            for slot in free[: max(wanted, 0)]:
                workers[slot] = start_worker(args, slot)
        except subprocess.CalledProcessError as error:
            print(f"trying again: {error}", file=sys.stderr)
        time.sleep(1)


if __name__ == "__main__":
    main()
