"""Run Python calls on a holdfast cluster.

    with holdfast.Executor(memory="1GiB") as executor:
        squares = list(executor.map(lambda n: n * n, range(1000)))

Results and exceptions are unpickled in this process, which can run any code that a
task or its node chooses. Use only functions, images and clusters that you trust.
"""

from ._errors import HoldfastError, RemoteError, TaskFailed, VersionMismatch
from ._executor import Executor
from ._future import TaskFuture

__all__ = [
    "Executor",
    "HoldfastError",
    "RemoteError",
    "TaskFailed",
    "TaskFuture",
    "VersionMismatch",
]
