"""The program of a task: it makes the calls and stores their outcome.

It must get as far as its version check on any Python from 3.7 on.
"""

from __future__ import annotations

import contextlib
import importlib.machinery
import math
import os
import pickle
import stat
import sys
import time
import traceback
import types
from collections.abc import Callable, Iterator
from typing import Any

# Files in the task's working directory.
FUNCTION = ".holdfast-function"
ARGUMENTS = ".holdfast-arguments"
INITIALIZER = ".holdfast-initializer"
OUTCOME = ".holdfast-outcome"
CHANGES = ".holdfast-changes"  # the names of the files that the calls changed, if any
PUBLISH = ".holdfast-publish"  # tells the node which of those may go to a bucket
WITHHELD = ".holdfast-withheld"  # and which may not; all other files are unchanged

# Without outputs, changes are only worth a warning, and not a search of large inputs.
MAX_WATCHED = 10_000

MODULE = "_holdfast_runner"  # this file's second name in the task

VERSION_MISMATCH = 78  # EX_CONFIG of sysexits.h


def python_version() -> str:
    """Return what must be equal for pickled code to run."""
    return f"{sys.implementation.name} {sys.version_info[0]}.{sys.version_info[1]}"


def message_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # noqa: BLE001
        return repr(error.args)


class WithoutInit:
    """Pickles an exception whose __init__ does not take what is in its args."""

    def __init__(self, error: BaseException) -> None:
        self.error = error

    def __reduce__(self) -> tuple[Any, ...]:
        kind = type(self.error)
        return kind.__new__, (kind, *self.error.args), vars(self.error)


def pickle_error(error: BaseException) -> bytes | None:
    """Pickle an exception so that it keeps its message, or else at least its class."""
    import cloudpickle

    fallback = None
    for candidate in error, WithoutInit(error):
        with contextlib.suppress(Exception):
            pickled = cloudpickle.dumps(candidate)
            if message_of(pickle.loads(pickled)) == message_of(error):
                return pickled
            fallback = fallback or pickled
    return fallback


def describe_error(error: BaseException) -> dict[str, Any]:
    """Return what arrives even if the client lacks the exception's class."""
    kind = type(error)
    is_global = kind.__module__ in ("builtins", "__main__")
    module = "" if is_global else kind.__module__ + "."
    text = traceback.format_exc()
    if isinstance(error, ModuleNotFoundError):
        text += "Send local modules with inputs=, and packages in an image=.\n"
    return {
        "pickle": pickle_error(error),
        "type": module + kind.__qualname__,
        "message": message_of(error),
        "traceback": text,
    }


def load_script(work: str) -> tuple[types.ModuleType, dict[str, Any]]:
    """Unpickle the task's files, by name, with a new __main__ as the user's script.

    The script's functions share that module's globals, and are found in it by name, as
    multiprocessing needs. A process that is spawned gets them by running this file.
    """
    script = types.ModuleType("__main__")
    script.__spec__ = importlib.machinery.ModuleSpec(MODULE, None)
    sys.modules[MODULE] = sys.modules[__name__]  # which must stay alive
    sys.modules["__main__"] = script
    loaded = {}
    for name in INITIALIZER, FUNCTION, ARGUMENTS:
        with open(os.path.join(work, name), "rb") as file:
            unpickler = pickle.Unpickler(file)
            loaded[name] = unpickler.load()
            vars(script).update(unpickler.load())
    return script, loaded


class Call:
    """Is unpickled as the result of a call."""

    def __init__(self, function: object, *args: object) -> None:
        self._reduced = (function, args)

    def __reduce__(self) -> tuple[Any, ...]:
        return self._reduced


def result_pickler(script: types.ModuleType) -> type[pickle.Pickler]:
    """Return a pickler that refers to the script's functions instead of copying them."""
    import cloudpickle

    received = dict(vars(script))
    client_script = Call(importlib.import_module, "__main__")

    class ResultPickler(cloudpickle.CloudPickler):
        def reducer_override(self, obj: Any) -> Any:  # noqa: ANN401
            is_function = isinstance(obj, types.FunctionType)
            is_scripts = is_function and obj.__module__ == "__main__"
            if is_scripts and received.get(obj.__qualname__) is obj:
                return getattr, (client_script, obj.__qualname__)
            return super().reducer_override(obj)

    return ResultPickler


class Watch:
    """Finds the files that are created, changed or removed below a directory."""

    def __init__(self, top: str, skipped_prefix: str, max_files: float) -> None:
        self._top = top
        self._skipped_prefixes = (skipped_prefix, "__pycache__")
        self._unwatched: set[str] = set()
        self._before = self._scan(max_files)

    def _scan(self, max_files: float) -> dict[str, object]:
        files: dict[str, object] = {}
        directories = [self._top]
        for directory in directories:  # which grows meanwhile
            if len(files) > max_files or directory in self._unwatched:
                self._unwatched.add(directory)
                continue
            for path, info in self._entries(directory):
                if stat.S_ISDIR(info.st_mode):
                    directories.append(path)
                elif stat.S_ISREG(info.st_mode) or stat.S_ISLNK(info.st_mode):
                    files[path] = (info.st_size, info.st_mtime_ns, info.st_ctime_ns)
        return files

    def _entries(self, directory: str) -> Iterator[tuple[str, os.stat_result]]:
        with contextlib.suppress(OSError), os.scandir(directory) as entries:
            for entry in entries:
                if not entry.name.startswith(self._skipped_prefixes):
                    with contextlib.suppress(FileNotFoundError):
                        yield entry.path, entry.stat(follow_symlinks=False)

    def changes(self) -> set[str]:
        return {path for path, _ in self._before.items() ^ self._scan(math.inf).items()}


class Publication:
    """Selects the changed files that no call has left unfinished by raising.

    It goes by their times, because a search after every call would take too long.
    """

    def __init__(self, work: str) -> None:
        self._work = work
        self._path = os.path.join(work, PUBLISH)
        self._finished_before = 0

    def _file_system_time(self) -> int:
        with open(self._path, "wb") as file:
            os.utime(file.fileno())
            return os.fstat(file.fileno()).st_ctime_ns

    def call_returned(self) -> None:
        """Wait until a file gets a later time than those written so far."""
        returned = self._file_system_time()
        while self._file_system_time() == returned:
            time.sleep(0.001)
        self._finished_before = returned + 1

    def _is_finished(self, name: str) -> bool:
        try:
            changed = os.stat(os.path.join(self._work, name)).st_ctime_ns
        except OSError:  # it was removed
            return False
        return changed < self._finished_before

    def write(self, changed: list[str], all_returned: bool) -> None:
        finished = {name for name in changed if all_returned or self._is_finished(name)}
        for path, names in (PUBLISH, finished), (WITHHELD, set(changed) - finished):
            with open(os.path.join(self._work, path), "wb") as file:
                file.writelines(os.fsencode(name) + b"\n" for name in names)


@contextlib.contextmanager
def recording_changes(work: str, has_outputs: bool) -> Iterator[list[str]]:
    """Yield a list that has the changed files afterwards."""
    in_work = Watch(work, ".holdfast-", math.inf if has_outputs else MAX_WATCHED)
    in_tmp = Watch("/tmp", ".", MAX_WATCHED)  # as the home directory, it holds caches
    names: list[str] = []
    yield names
    names += [os.path.relpath(path, work) for path in in_work.changes()]
    names += in_tmp.changes()
    if names:
        with open(os.path.join(work, CHANGES), "wb") as file:
            pickle.dump(names, file)


def make_calls(work: str, on_return: Callable[[], None]) -> bool:
    """Write a pickle for each result. Return False after the first exception."""
    runner = os.getpid()
    with open(os.path.join(work, OUTCOME), "wb") as outcome:
        complete = 0
        try:
            script, loaded = load_script(work)
            pickler = result_pickler(script)
            initializer, initargs = loaded[INITIALIZER]
            if initializer is not None:
                initializer(*initargs)
            for args, kwargs in loaded[ARGUMENTS]:
                pickler(outcome).dump((loaded[FUNCTION](*args, **kwargs), None))
                outcome.flush()  # or a call that forks would write it twice
                complete = outcome.tell()
                on_return()
        except BaseException as error:
            if os.getpid() != runner:  # a forked child that calls sys.exit
                raise
            outcome.seek(complete)  # a result may have been pickled in part
            outcome.truncate()
            pickle.dump((None, describe_error(error)), outcome)
            return False
    return True


def working_directory() -> str:
    return os.path.dirname(os.path.dirname(os.path.abspath(__file__)))


def use_hash_seed(seed: str) -> None:
    """Start again with the executor's seed, unless the task has a fixed one.

    It is an argument, because a policy may forbid environment variables.
    """
    current = os.environ.get("PYTHONHASHSEED", "")
    if current != seed and not current.isdigit():
        os.environ["PYTHONHASHSEED"] = seed
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])


def main() -> None:
    wanted = sys.argv[1]
    if python_version() != wanted:
        print(
            f"the client has {wanted}, but the task has {python_version()}: "
            "give the Executor an image= or a python= of the client's version",
            file=sys.stderr,
        )
        sys.exit(VERSION_MISMATCH)
    use_hash_seed(sys.argv[2])
    work = working_directory()
    sys.path.insert(1, work)  # for modules among the inputs
    publication = Publication(work) if "bucket" in sys.argv[3:] else None
    on_return = publication.call_returned if publication else lambda: None
    with recording_changes(work, has_outputs="outputs" in sys.argv[3:]) as changed:
        all_returned = make_calls(work, on_return)
    if publication:
        publication.write(changed, all_returned)


if __name__ == "__main__":
    main()
elif __name__ == "__mp_main__":  # multiprocessing takes these globals for the script's
    globals().update(vars(load_script(working_directory())[0]))
