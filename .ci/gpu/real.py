#!/usr/bin/env python3
"""Compares programs on a physical NVIDIA card in tasks with the same programs on the host.

    sudo /path/to/python real.py HOLDFAST [CHECK...]

The Python must have PyTorch. JAX and nvcc are checked where the host has them. The card must be
idle. The script starts its own node on loopback, and its tasks have the default limits.
"""

import contextlib
import importlib.util
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

SCRIPT = Path(__file__).resolve()
LEAST_RATIO = 0.98  # of a task's rate to the host's
TIMEOUT_SECONDS = 180  # for any one program
HELD_MIB = 2048

# A workload runs on the host or in a task. Its "result" must be the same in both, and it may have a "rate".
Report = dict[str, Any]


def rate_of(step: Callable[[], object], seconds: float) -> float:
    """Returns the median number of steps a second, over five windows that follow one to warm up."""
    import torch

    rates = []
    for _ in range(6):
        steps, began = 0, time.perf_counter()
        while time.perf_counter() - began < seconds / 6:
            step()
            torch.cuda.synchronize()
            steps += 1
        rates.append(steps / (time.perf_counter() - began))
    return statistics.median(rates[1:])


def matmul() -> Report:
    import torch

    torch.manual_seed(1)
    whole = torch.randint(0, 8, (512, 512))
    product = (whole.cuda().double() @ whole.cuda().double()).cpu().long()
    assert torch.equal(product, whole @ whole), "the card and the CPU disagree"
    large = torch.randn(8192, 8192, device="cuda", dtype=torch.float16)
    return {"result": product.sum().item(), "rate": rate_of(lambda: large @ large, 4)}


def training() -> Report:
    import torch
    from torch import nn
    from torch.utils.data import DataLoader, RandomSampler, TensorDataset

    torch.manual_seed(1)
    labels = torch.arange(2048) % 10
    data = TensorDataset(torch.randn(2048, 3, 64, 64) + labels.view(-1, 1, 1, 1), labels)
    sampler = RandomSampler(data, replacement=True, num_samples=1 << 30)
    batches = iter(DataLoader(data, batch_size=256, sampler=sampler, num_workers=2, pin_memory=True))
    layers = []
    for width in (3, 128, 128, 128, 128, 128):
        layers += [nn.Conv2d(width, 128, 3, padding=1), nn.BatchNorm2d(128), nn.ReLU()]
    model = nn.Sequential(*layers, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(128, 10)).cuda()
    optimizer = torch.optim.Adam(model.parameters())
    losses = []

    def step() -> None:
        images, wanted = (part.cuda(non_blocking=True) for part in next(batches))
        loss = nn.functional.cross_entropy(model(images), wanted)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        losses.append(loss.detach())

    step()  # loads cuDNN
    rate = rate_of(step, 6)
    assert losses[-1] < losses[0] / 2, "the model has not learnt"
    return {"result": round(losses[0].item(), 2), "rate": rate}


def compiled() -> Report:
    import torch

    def function(x: torch.Tensor) -> torch.Tensor:
        return (x * x + 1).remainder(7).sum()

    numbers = torch.arange(1 << 20, device="cuda")
    result = torch.compile(function, fullgraph=True)(numbers).item()
    assert result == function(numbers.cpu()).item(), "the compiled function and the CPU disagree"
    return {"result": result}


KERNEL = r"""
#include <cstdio>
__global__ void add(unsigned long long *sum) { atomicAdd(sum, blockIdx.x * blockDim.x + threadIdx.x); }
int main() {
  unsigned long long *sum;
  cudaError_t error = cudaMallocManaged(&sum, sizeof *sum);
  if (!error) {
    *sum = 0;
    add<<<256, 256>>>(sum);
    error = cudaDeviceSynchronize();
  }
  if (error) return fprintf(stderr, "%s\n", cudaGetErrorString(error)), 1;
  printf("%llu\n", *sum);
}
"""


def nvcc() -> Report:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "add.cu").write_text(KERNEL)
        subprocess.run([os.environ["NVCC"], "-arch=native", "-o", "add", "add.cu"], cwd=directory, check=True)
        total = int(subprocess.check_output(["./add"], cwd=directory))
    assert total == sum(range(256 * 256)), total
    return {"result": total}


def with_jax() -> Report:
    import jax

    numbers = jax.device_put(jax.numpy.arange(1000), jax.devices("gpu")[0])
    return {"result": int(jax.jit(lambda x: (x * x).sum())(numbers))}


def add_one(_: int, *tensors: object) -> None:
    import torch

    for tensor in tensors:
        torch.as_tensor(tensor).add_(1)
    torch.cuda.synchronize()


def shared() -> Report:
    import torch

    on_card, in_memory = torch.zeros(1 << 20, device="cuda"), torch.zeros(1 << 26).share_memory_()
    torch.cuda.synchronize()
    torch.multiprocessing.spawn(add_one, (on_card, in_memory))
    assert on_card.all() and in_memory.all(), "the other process changed a copy"
    return {"result": on_card.sum().item()}


def profiler() -> Report:
    import torch

    numbers = torch.ones(1024, 1024, device="cuda")
    with torch.profiler.profile(activities=[torch.profiler.ProfilerActivity.CUDA]) as profile:
        numbers.cos()
        numbers.sin()
        torch.cuda.synchronize()
    kernels = [event.name for event in profile.events() if event.device_type == torch.autograd.DeviceType.CUDA]
    assert kernels, "the profile has no kernel"
    return {"result": kernels}


def nccl() -> Report:
    import torch
    import torch.distributed as dist

    rank, size = int(os.getenv("HOLDFAST_RANK", "0")), int(os.getenv("HOLDFAST_GANG_SIZE", "1"))
    if size == 1:
        store = dist.HashStore()
    elif "STORE" in os.environ:
        store = dist.FileStore(os.environ["STORE"], size)
    else:
        store = dist.TCPStore("member-0", 29500, size, is_master=rank == 0)
    dist.init_process_group("nccl", store=store, rank=rank, world_size=size, device_id=torch.device("cuda:0"))
    numbers = torch.full((1 << 22,), rank + 1, device="cuda")
    dist.all_reduce(numbers)
    total = numbers.sum().item()
    dist.destroy_process_group()
    assert total == sum(range(size + 1)) << 22, total
    return {"result": total}


def hold() -> Report:
    import torch

    held = torch.ones(HELD_MIB << 20, device="cuda", dtype=torch.uint8)
    for _ in range(TIMEOUT_SECONDS * 10):
        held.add_(1)
        time.sleep(0.1)
    raise AssertionError("the task was not cancelled")


def count_cards() -> Report:
    import torch

    with contextlib.suppress(RuntimeError):
        torch.ones(1).cuda()
        return {"result": torch.cuda.device_count()}
    return {"result": 0}


WORKLOADS = {
    f.__name__: f for f in (matmul, training, compiled, nvcc, with_jax, shared, profiler, nccl, hold, count_cards)
}


class Failure(Exception):
    """A check has failed."""


class Absent(Exception):
    """The host lacks the program of a check."""


def output_of(command: list[str], env: dict[str, str] | None = None) -> str:
    env = os.environ | (env or {})
    done = subprocess.run(
        command, env=env, input="", capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False
    )
    if done.returncode != 0:
        raise Failure(f"{' '.join(command)} exited with {done.returncode}:\n{done.stdout[-1000:]}{done.stderr[-2000:]}")
    return done.stdout


def reports_in(output: str) -> list[Report]:
    """Leaves out what libraries print."""
    return [json.loads(line) for line in output.splitlines() if line.startswith('{"result"')]


def on_host(workload: str, **env: str) -> Report:
    with tempfile.TemporaryDirectory() as home:  # a task has no caches either
        fresh = {"HOME": home, "TMPDIR": home, "NCCL_SOCKET_IFNAME": "lo"}
        return reports_in(output_of([sys.executable, str(SCRIPT), "--workload", workload], fresh | env))[0]


def ask_driver(field: str) -> list[str]:
    return output_of(["nvidia-smi", f"--query-gpu={field}", "--format=csv,noheader,nounits"]).splitlines()


def used_mib() -> int:
    return sum(map(int, ask_driver("memory.used")))


def await_true(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"waited in vain until {what}")
        time.sleep(0.2)


class Node:
    def __init__(self, binary: str, directory: str) -> None:
        self.binary, self.env = binary, {"HOLDFAST_DATA": directory + "/data", "XDG_CONFIG_HOME": directory}

    def call(self, *arguments: str) -> str:
        return output_of([self.binary, *arguments], self.env)

    def run(self, workload: str, *flags: str, **env: str) -> str:
        prefixes = {sys.prefix, sys.base_prefix}
        options = [f"--mount={prefix}" for prefix in sorted(prefixes) if not Path(prefix).is_relative_to("/usr")]
        options += [f"--env={name}={value}" for name, value in env.items()]
        command = [sys.executable, SCRIPT.name, "--workload", workload]
        return self.call("run", f"--input={SCRIPT}:{SCRIPT.name}", *options, *flags, "--", *command)

    def report(self, workload: str, **env: str) -> Report:
        return reports_in(self.run(workload, "--gpus=1", **env))[0]


@contextlib.contextmanager
def started(binary: str, offer: str) -> Iterator[Node]:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        node = Node(binary, directory)
        env = os.environ | node.env | {"HOLDFAST_SANDBOX_DEVICES": offer}
        with subprocess.Popen([binary, "dev", "--json"], env=env, stdout=subprocess.PIPE) as process:
            try:
                if not (process.stdout and process.stdout.readline()):
                    raise Failure("the node did not start")
                yield node
            finally:
                process.terminate()


def compare(node: Node, workload: str, **env: str) -> str:
    host, task = on_host(workload, **env), node.report(workload, **env)
    if task["result"] != host["result"]:
        raise Failure(f"the task got {task['result']}, and the host {host['result']}")
    if "rate" not in host:
        return ""
    # In the opposite order, so that a card that heats up favours neither.
    task_rate, host_rate = task["rate"] + node.report(workload, **env)["rate"], host["rate"] + on_host(workload)["rate"]
    figures = f"{task_rate / host_rate:.3f} of the host's {host_rate / 2:.1f} steps a second"
    if task_rate < LEAST_RATIO * host_rate:
        raise Failure(figures)
    return figures


def check_nvcc(node: Node) -> str:
    compiler = shutil.which("nvcc") or shutil.which("/usr/local/cuda/bin/nvcc")
    if not compiler:
        raise Absent
    return compare(node, "nvcc", NVCC=compiler)


def check_jax(node: Node) -> str:
    if not importlib.util.find_spec("jax"):
        raise Absent
    return compare(node, "with_jax")


def check_gang(node: Node) -> str:
    """NCCL accepts two ranks on one card only if it takes them for different hosts, as members are."""
    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor() as pool:
        env = {"STORE": directory + "/nccl", "HOLDFAST_GANG_SIZE": "2"}
        host = list(pool.map(lambda rank: on_host("nccl", HOLDFAST_RANK=rank, NCCL_HOSTID=rank, **env), "01"))
    members = reports_in(node.run("nccl", "--gpus=1", "--gang=2"))
    if members != host:
        raise Failure(f"the members got {members}, and the host {host}")
    return ""


def check_cards(node: Node) -> str:
    counts = [reports_in(node.run("count_cards", flag))[0]["result"] for flag in ("--gpus=1", "--memory=4GiB")]
    if counts != [1, 0]:
        raise Failure(f"a task with a GPU computed on {counts[0]}, and one without on {counts[1]}")
    return ""


def check_cancel(node: Node) -> str:
    before = used_mib()
    task = node.run("hold", "--gpus=1", "--detach", "--quiet").strip()

    def holds() -> bool:
        if json.loads(node.call("get", task, "--json"))["state"] == "failed":
            raise Failure(node.call("get", task))
        return used_mib() >= before + HELD_MIB

    await_true("the task held the card's memory", holds)
    began = time.monotonic()
    node.call("cancel", task)
    await_true("the card's memory was free", lambda: used_mib() <= before)
    seconds = time.monotonic() - began
    node.call("run", f"--gpus={len(ask_driver('name'))}", "--queue-timeout=30s", "--", "true")
    return f"free after {seconds:.1f} s"


EACH_CARD = "gpu=/dev/nvidia*"

# The checks of each node, by what it offers.
CHECKS: dict[str, dict[str, Callable[[Node], str]]] = {
    EACH_CARD: {
        "cards": check_cards,
        "matmul": lambda node: compare(node, "matmul"),
        "training": lambda node: compare(node, "training"),
        "compile": lambda node: compare(node, "compiled"),
        "nvcc": check_nvcc,
        "jax": check_jax,
        "shared": lambda node: compare(node, "shared"),
        "profiler": lambda node: compare(node, "profiler"),
        "nccl": lambda node: compare(node, "nccl"),
        "cancel": check_cancel,
    },
    EACH_CARD + ":slots=2": {"gang": check_gang},
}


def passes(name: str, check: Callable[[Node], str], node: Node) -> bool:
    began = time.monotonic()
    try:
        outcome, detail = "passed", check(node)
    except Absent:
        outcome, detail = "skipped", "the host does not have it"
    except (Failure, subprocess.TimeoutExpired) as failure:
        outcome, detail = "FAILED", str(failure)
    print(f"{name:9} {outcome:7} {time.monotonic() - began:4.0f} s  {detail}", flush=True)
    return outcome != "FAILED"


def main(arguments: list[str]) -> int:
    if arguments[:1] == ["--workload"]:
        print(json.dumps(WORKLOADS[arguments[1]]()))
        return 0
    names = [name for checks in CHECKS.values() for name in checks]
    if not arguments or arguments[0].startswith("-") or not set(arguments[1:]) <= set(names):
        sys.exit(f"{__doc__}\nThe checks are: {' '.join(names)}")
    if not importlib.util.find_spec("torch"):
        sys.exit(f"{sys.executable} has no PyTorch: run this script with a Python that has")
    if not shutil.which("nvidia-smi"):
        sys.exit("nvidia-smi is not in PATH: install NVIDIA's driver")
    for name in [name for name in os.environ if name.startswith("HOLDFAST_")]:
        del os.environ[name]  # it could lead to another cluster
    print(*ask_driver("name,driver_version"), f"Linux {os.uname().release}", sep="; ", flush=True)
    results = []
    for offer, checks in CHECKS.items():
        chosen = [name for name in checks if name in (arguments[1:] or names)]
        if chosen:
            with started(arguments[0], offer) as node:
                results += [passes(name, checks[name], node) for name in chosen]
    print("PASS" if all(results) else "FAIL")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
