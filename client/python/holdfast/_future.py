import threading
from collections.abc import Callable
from concurrent import futures
from typing import TypeVar

from ._errors import HoldfastError

T = TypeVar("T")


class TaskFuture(futures.Future[T]):
    """A future that also knows the task which makes its call."""

    def __init__(self, read_log: Callable[[str, bool], str]) -> None:
        super().__init__()
        self._read_log = read_log
        self._task_id: str | None = None
        self._task_id_is_final = threading.Event()
        self.add_done_callback(lambda _: self._task_id_is_final.set())

    def task_id(self, timeout: float | None = None) -> str:
        """Wait until the call has been submitted, and return an ID such as "t1042".

        Raises:
            HoldfastError: The future ended without a task.
            TimeoutError: That of concurrent.futures.
        """
        if not self._task_id_is_final.wait(timeout):
            raise futures.TimeoutError
        if self._task_id is None:
            raise HoldfastError("the call was cancelled or refused, so it has no task")
        return self._task_id

    def log(self, *, stderr: bool = False) -> str:
        """Return what the call has printed so far, to standard output or error."""
        return self._read_log(self.task_id(), stderr)

    def _submitted(self, task_id: str) -> None:
        self._task_id = task_id
        self._task_id_is_final.set()
