import atexit
import concurrent.futures
import contextlib
import itertools
import math
import os
import secrets
import shutil
import tempfile
import threading
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, InvalidStateError
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Any, ParamSpec, TypeVar

from . import _dask, _runner
from ._errors import HoldfastError, failure_of
from ._files import Outcome, read_outcome, write_pickle, write_runner
from ._future import TaskFuture
from ._outputs import OutputConflictError, Outputs
from ._pipe import Pipe

P = ParamSpec("P")
T = TypeVar("T")
Call = tuple[tuple[Any, ...], dict[str, Any]]

_DEFAULT_RETRIES = 2
_RUNNER = ".holdfast-runner.pyz"
DEFAULT_WORKERS = 64  # enough to spread over nodes, and few starts of Python
_MAX_NAME = 32  # characters, each of up to 4 of the 128 bytes in a task's name


@dataclass
class _Task:
    future: TaskFuture[Any]
    name: str
    directory: Path
    calls: int
    is_batch: bool  # its future gets the whole Outcome
    seen: int = 0  # Outputs.received when it was submitted


class Executor(concurrent.futures.Executor):
    """Runs calls as tasks on a holdfast cluster.

    It finds the cluster as the `holdfast` command does, which must be installed.
    Functions and arguments are pickled with cloudpickle, so the task needs the same
    minor version of Python, and the modules that they import.

    Results and exceptions are unpickled in this process, which can run any code that
    a task or its node chooses.

    A future stays pending until its task ends, so `cancel` also stops a running call.

    Args:
        max_workers: The most tasks to have on the cluster at once. By default there is
            no limit, and libraries that ask are told 64.
        initializer: Called with initargs at the start of every task.
        image: The container image; by default the node's own programs.
        python: The interpreter in the task.
        cpus: CPUs per task.
        max_cpus: Lets a task use idle CPUs up to this number, beyond those it reserves.
        memory: Memory per task, in bytes or as in "2GiB". Half of it is the most
            that pickled arguments and results may take, unless there is a disk.
        gpus: GPUs per task, as in 2 or "t4:2"; see docs/run/devices.md.
        disk: The size of the working directory, on the node's disk.
        timeout: Seconds per attempt.
        retries: Further attempts after a task crashes or reaches a limit. An exception
            is a result, and is not retried. A lost node costs no retry. The default
            is 2, but a task with a service, or a writable mount or volume, runs only
            once.
        preemptible: Lets other work stop a task, whose calls then run again from the
            start. That costs no retry.
        env: Environment variables of the task.
        inputs: Local files and directories, as PATH[:NAME], for the task's working
            directory. They are uploaded once, now. Modules among them can be imported.
            A PATH that is an s3:// or https:// URL is downloaded by the nodes. After
            a query, write URL#:NAME.
        outputs: Files, directories and patterns in the task's working directory. What
            a call writes there is copied to the same path below the directory that is
            current now, before its future is done. If two calls write one file, and
            neither was submitted after the other had returned, one of them raises.
        output_to: An s3://BUCKET/PREFIX/ below which the outputs are written, instead
            of being copied back. What a call that raises has changed is left out, and
            unchanged inputs never replace a result there.
        overwrite: Lets output_to replace any object that is in its way.
        services: Ports of workspaces or tasks that calls can reach, as in "db:5432";
            see docs/run/services.md.
        profile: A profile of the `holdfast` command.
        namespace: The namespace to run in.
        flags: Further flags of `holdfast run`, such as ["--allow-host", "pypi.org"].
        cli: The path of the `holdfast` command.

    Raises:
        HoldfastError: An option is invalid, or the cluster cannot be reached.
    """

    def __init__(
        self,
        max_workers: int | None = None,
        *,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        image: str | None = None,
        python: str = "python3",
        cpus: float | None = None,
        max_cpus: float | None = None,
        memory: int | str | None = None,
        gpus: int | str | None = None,
        disk: int | str | None = None,
        timeout: float | None = None,
        retries: int | None = None,
        preemptible: bool = False,
        env: Mapping[str, str] | None = None,
        inputs: Sequence[str | os.PathLike[str]] = (),
        outputs: Sequence[str | os.PathLike[str]] = (),
        output_to: str | None = None,
        overwrite: bool = False,
        services: Sequence[str] = (),
        profile: str | None = None,
        namespace: str | None = None,
        flags: Sequence[str] = (),
        cli: str = "holdfast",
    ) -> None:
        if any(
            isinstance(option, str) for option in (inputs, outputs, services, flags)
        ):
            raise TypeError("inputs, outputs, services and flags must be lists")
        if max_workers is not None and max_workers < 1:
            raise ValueError("max_workers must be greater than 0")
        if initializer is not None and not callable(initializer):
            raise TypeError("initializer must be a callable")
        if output_to is not None and not outputs:
            raise ValueError("output_to needs outputs")
        options = {
            "image": image,
            "cpus": cpus,
            "max-cpus": max_cpus,
            "memory": memory,
            "gpus": gpus,
            "disk": disk,
            "timeout": None if timeout is None else f"{timeout:f}s",
            "retry": retries,
            "default-retry": _DEFAULT_RETRIES,
            "preemptible": preemptible or None,
            "profile": profile,
            "namespace": namespace,
            "output": _runner.OUTCOME,
            "optional-output": _runner.CHANGES,
            "output-to": output_to,
            "overwrite": overwrite or None,
        }
        variables = env or {}
        words = [f"--{k}={v}" for k, v in options.items() if v is not None]
        words += [f"--env={name}={value}" for name, value in variables.items()]
        words += [f"--service={service}" for service in services]
        words += [f"--input={os.fspath(path)}" for path in inputs]
        words += [f"--optional-output={os.fspath(path)}" for path in outputs]
        self._command = [python, f"/work/{_RUNNER}", _runner.python_version()]
        self._command.append(str(variables.get("PYTHONHASHSEED") or _hash_seed()))
        if outputs:
            self._command.append("outputs")
        if output_to or any(flag.startswith("--output-to") for flag in flags):
            self._command.append("bucket")
        self._outputs = Outputs(Path.cwd(), [os.fspath(path) for path in outputs])
        self._mounts = _dask.mount_points(flags)
        self._keys = itertools.count(1)
        self._max_workers = max_workers or DEFAULT_WORKERS  # Dask reads this name
        self._max_sent = max_workers or math.inf
        self._lock = threading.RLock()  # guards the next three
        self._tasks: dict[int, _Task] = {}
        self._unsent: OrderedDict[int, _Task] = OrderedDict()  # also in _tasks
        self._refusal: Exception | None = None  # why no more calls are taken

        self._directory = Path(tempfile.mkdtemp(prefix="holdfast-"))
        try:
            write_runner(self._directory / _RUNNER)
            preparation = (initializer, tuple(initargs))
            prepared = self._directory / _runner.INITIALIZER
            write_pickle(prepared, preparation, self._mounts)
            words.append(f"--input={prepared}")
            self._pipe = Pipe(cli, [*words, *flags])
        except BaseException:
            shutil.rmtree(self._directory, ignore_errors=True)
            raise
        self._while_open = contextlib.ExitStack()
        self._while_open.callback(self._outputs.warn_of_unwritten)
        self._while_open.enter_context(_dask.shuffling_with_tasks())
        self._reader = threading.Thread(target=self._read_responses, daemon=True)
        self._reader.start()
        atexit.register(self.shutdown)

    def submit(
        self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs
    ) -> TaskFuture[T]:
        """Run fn(*args, **kwargs) as one task."""
        return self._start(fn, [[(args, kwargs)]], is_batch=False)[0]

    def map(
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int | None = None,
        buffersize: None = None,
    ) -> Iterator[T]:
        """Submit all calls now, in tasks of chunksize calls, and yield results in order.

        By default the calls are divided among 64 tasks, or max_workers if that is more.
        The first exception is raised at its place in the order. That, a timeout or
        closing the iterator cancels the remaining tasks. There is no buffersize.
        """
        if chunksize is not None and chunksize < 1:
            raise ValueError("chunksize must be at least 1")
        if buffersize is not None:
            raise ValueError("buffersize is not supported")
        deadline = None if timeout is None else time.monotonic() + timeout
        calls: list[Call] = [(args, {}) for args in zip(*iterables, strict=False)]
        tasks = max(self._max_workers, DEFAULT_WORKERS)
        size = chunksize or math.ceil(len(calls) / tasks) or 1
        batches = [calls[i : i + size] for i in range(0, len(calls), size)]
        return _results(deque(self._start(fn, batches, is_batch=True)), deadline)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Take no more calls. cancel_futures also stops the calls that are running."""
        with self._lock:
            self._refusal = RuntimeError("cannot schedule new futures after shutdown")
            futures = [task.future for task in self._tasks.values()]
            self._finish_if_idle()
        if cancel_futures:
            for future in reversed(futures):  # so that no unsent one takes a free place
                future.cancel()
        if wait and threading.current_thread() is not self._reader:
            self._reader.join()

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc_val: BaseException | None,
        exc_tb: TracebackType | None,
    ) -> None:
        try:
            self.shutdown(cancel_futures=isinstance(exc_val, KeyboardInterrupt))
        except KeyboardInterrupt:
            self.shutdown(cancel_futures=True)
            raise

    def _start(
        self, fn: Callable[..., Any], batches: list[list[Call]], is_batch: bool
    ) -> list[TaskFuture[Any]]:
        """Start a task for each batch, or none if something cannot be pickled."""
        with self._lock:
            self._check_open()
            keys = [next(self._keys) for _ in batches]
        name = str(getattr(fn, "__name__", "python"))[:_MAX_NAME]
        directories = [self._directory / str(key) for key in keys]
        try:
            _write_calls(fn, batches, directories, self._mounts)
            with self._lock:
                self._check_open()
                read_log = self._pipe.read_log
                tasks = [
                    _Task(TaskFuture(read_log), name, directory, len(batch), is_batch)
                    for directory, batch in zip(directories, batches, strict=True)
                ]
                for key, task in zip(keys, tasks, strict=True):
                    self._add(key, task)
        except BaseException:
            for directory in directories:
                shutil.rmtree(directory, ignore_errors=True)
            raise
        return [task.future for task in tasks]

    def _check_open(self) -> None:
        if self._refusal:
            raise self._refusal

    def _add(self, key: int, task: _Task) -> None:
        """The caller holds the lock."""
        task.seen = self._outputs.received
        self._tasks[key] = self._unsent[key] = task
        task.future.add_done_callback(lambda future: self._forget(key, future))
        self._send_what_fits()

    def _send_what_fits(self) -> None:
        """The caller holds the lock."""
        while self._unsent and len(self._tasks) - len(self._unsent) < self._max_sent:
            self._send(*self._unsent.popitem(last=False))

    def _send(self, key: int, task: _Task) -> None:
        """The caller holds the lock."""
        files = [
            self._directory / _RUNNER,
            task.directory / _runner.FUNCTION,
            task.directory / _runner.ARGUMENTS,
        ]
        self._pipe.send(
            {
                "key": key,
                "name": task.name,
                "announce": True,
                "command": self._command,
                "inputs": [{"path": str(file)} for file in files],
                "outputs": str(task.directory / "outputs.tar"),
            }
        )

    def _forget(self, key: int, future: Future[Any]) -> None:
        with self._lock:
            task = self._tasks.pop(key)
            was_sent = self._unsent.pop(key, None) is None
            if was_sent and future.cancelled():
                self._pipe.send({"key": key})
            self._send_what_fits()
            self._finish_if_idle()
        if future.cancelled():
            # Its files stay: they may be part of an upload with those of others.
            future.set_running_or_notify_cancel()  # wakes wait and as_completed
        else:
            shutil.rmtree(task.directory, ignore_errors=True)

    def _finish_if_idle(self) -> None:
        """The caller holds the lock."""
        if self._refusal and not self._tasks:
            self._pipe.finish()

    def _read_responses(self) -> None:
        try:
            for response in self._pipe.responses():
                with self._lock:
                    task = self._tasks.get(response["key"])
                if task and "submitted" in response:
                    task.future._submitted(response["submitted"])
                elif task:
                    _resolve(task, _outcome_of(response, task, self._outputs))
        finally:
            self._close()

    def _close(self) -> None:
        self._pipe.finish()
        code = self._pipe.wait()
        error = HoldfastError(f"the holdfast command ended with exit code {code}")
        with self._lock:
            self._refusal = self._refusal or error
            tasks = list(self._tasks.values())
        for task in tasks:
            _resolve(task, Outcome(error=error))
        shutil.rmtree(self._directory, ignore_errors=True)
        self._while_open.close()
        atexit.unregister(self.shutdown)


def _hash_seed() -> str:
    """Return a seed for all tasks, so that they agree on the hashes of strings."""
    own = os.environ.get("PYTHONHASHSEED", "")
    return own if own.isdigit() else str(secrets.randbits(32))


def _write_calls(
    fn: Callable[..., Any],
    batches: list[list[Call]],
    directories: list[Path],
    mounts: list[str],
) -> None:
    for batch, directory in zip(batches, directories, strict=True):
        directory.mkdir()
        write_pickle(directory / _runner.ARGUMENTS, batch, mounts)
        first, function = (d / _runner.FUNCTION for d in (directories[0], directory))
        if function == first:
            write_pickle(function, fn, mounts)
            continue
        try:
            os.link(first, function)  # a function can hold much data
        except OSError:
            shutil.copyfile(first, function)


def _outcome_of(response: dict[str, Any], task: _Task, outputs: Outputs) -> Outcome:
    if "error" in response:
        return Outcome(error=HoldfastError(response["error"]))
    if response["task"]["state"] != "succeeded":
        return Outcome(error=failure_of(response["task"]))
    archive = task.directory / "outputs.tar"
    try:
        message = response["task"].get("result", {}).get("message", "")
        try:
            outputs.receive(archive, response["task"]["id"], message, task.seen)
        except OutputConflictError as conflict:
            own = read_outcome(archive, response["task"]["id"])
            return own if own.error else Outcome(error=conflict)
        outcome = read_outcome(archive, response["task"]["id"])
    except Exception as error:  # noqa: BLE001
        return Outcome(error=error)
    if outcome.error is None and len(outcome.results) != task.calls:
        message = f"task {response['task']['id']} exited before its calls returned"
        outcome.error = HoldfastError(message)
    return outcome


def _resolve(task: _Task, outcome: Outcome) -> None:
    with contextlib.suppress(InvalidStateError):  # it was cancelled meanwhile
        if task.is_batch:
            task.future.set_result(outcome)
        elif outcome.error is not None:
            task.future.set_exception(outcome.error)
        else:
            task.future.set_result(outcome.results[0])


def _results(
    futures: deque[Future[Outcome]], deadline: float | None
) -> Generator[Any, None, None]:
    try:
        while futures:
            timeout = None if deadline is None else deadline - time.monotonic()
            outcome = futures[0].result(timeout)
            futures.popleft()
            yield from outcome.results
            if outcome.error is not None:
                raise outcome.error
    finally:
        for future in reversed(futures):
            future.cancel()
