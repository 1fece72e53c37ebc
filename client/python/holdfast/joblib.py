"""A back end for joblib, and so for scikit-learn's n_jobs. Importing it registers it.

    import holdfast.joblib, joblib

    with joblib.parallel_backend("holdfast", memory="2GiB"):
        search.fit(x, y)

The options are those of holdfast.Executor.
"""

import io
import sys
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

import cloudpickle
from joblib.parallel import (  # ty: ignore[unresolved-import]
    AutoBatchingMixin,
    ParallelBackendBase,
    register_parallel_backend,
)

from ._errors import HoldfastError
from ._executor import DEFAULT_WORKERS, Executor

__all__ = ["Backend"]

# Before version 1.3, joblib takes any callback for a success.
_REPORTS_FAILURES = hasattr(ParallelBackendBase, "supports_retrieve_callback")


class _Job:
    """A future as joblib before version 1.3 wants it."""

    def __init__(self, future: Future[Any]) -> None:
        self.get = future.result


class _MemmapCheck(cloudpickle.CloudPickler):
    """Refuses the arrays through which joblib's local workers write to a file."""

    def persistent_id(self, obj: Any) -> int | None:  # noqa: ANN401
        numpy = sys.modules["numpy"]
        if not isinstance(obj, numpy.ndarray):
            return None
        array = obj
        while isinstance(array, numpy.ndarray) and array.flags.writeable:
            if isinstance(array, numpy.memmap) and array.mode in ("r+", "w+"):
                raise HoldfastError(
                    f"a task gets a copy of the writable memmap {array.filename}, so "
                    'writes would be lost: open it with mode="r", and return results'
                )
            array = array.base
        return 0  # in place of its data


class Backend(AutoBatchingMixin, ParallelBackendBase):
    """Runs each batch of calls as a task. n_jobs=-1 means 64 at a time."""

    supports_timeout = True
    supports_retrieve_callback = True

    # Seconds. Starting a task and importing a library in it take about one.
    MIN_IDEAL_BATCH_DURATION = 5
    MAX_IDEAL_BATCH_DURATION = 30

    def __init__(self, nesting_level: int | None = None, **options: Any) -> None:  # noqa: ANN401
        super().__init__(nesting_level=nesting_level)
        self._options = options
        self._executor: Executor | None = None

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if n_jobs is None:
            return 1
        return n_jobs if n_jobs > 0 else max(DEFAULT_WORKERS + 1 + n_jobs, 1)

    def configure(
        self,
        n_jobs: int | None = 1,
        parallel: object = None,
        *_args: object,
        **_options: object,
    ) -> int:
        self.parallel = parallel
        self._workers = self.effective_n_jobs(n_jobs)
        return self._workers

    def submit(
        self, func: Callable[[], Any], callback: Callable[[_Job], Any] | None = None
    ) -> _Job:
        if self._executor is None:
            self._executor = Executor(self._workers, **self._options)
        try:
            if "numpy" in sys.modules:
                _MemmapCheck(io.BytesIO()).dump(func)
            future: Future[Any] = self._executor.submit(func)
        except Exception as error:  # noqa: BLE001
            # joblib also submits from callbacks, where an exception would be lost.
            future = Future()
            future.set_exception(error)
        job = _Job(future)

        def report(_: object) -> None:
            if callback is None or future.cancelled():
                return
            if _REPORTS_FAILURES or future.exception() is None:
                callback(job)

        future.add_done_callback(report)
        return job

    def apply_async(
        self, func: Callable[[], Any], callback: Callable[[_Job], Any] | None = None
    ) -> _Job:
        """The name of submit before joblib 1.5."""
        return self.submit(func, callback)

    def retrieve_result_callback(self, out: _Job) -> object:
        return out.get()

    def terminate(self) -> None:
        self.abort_everything()
        self.reset_batch_stats()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        executor = self._executor
        if executor is not None:
            # Until it has ended, it refuses what a late callback submits.
            executor.shutdown(cancel_futures=True)
        self._executor = None


register_parallel_backend("holdfast", Backend)
