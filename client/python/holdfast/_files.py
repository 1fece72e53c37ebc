"""What travels to a task and back."""

import contextlib
import importlib
import io
import pickle
import sys
import tarfile
import types
import weakref
import zipfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

import cloudpickle

from . import _dask, _runner
from ._errors import HoldfastError, RemoteError, RemoteTraceback
from ._runner import Call

# The classes that were sent to tasks, by their id.
_sent_classes: weakref.WeakValueDictionary[int, type] = weakref.WeakValueDictionary()


@dataclass
class Outcome:
    """The results of a task's calls, up to the first that raised an exception."""

    results: list[Any] = field(default_factory=list)
    error: BaseException | None = None


def write_runner(path: Path) -> None:
    """Write the task's program, with cloudpickle, so that nodes need only Python."""
    runner = Path(_runner.__file__)
    sources = {"__main__.py": runner, f"{_runner.MODULE}.py": runner}
    for source in sorted(Path(cloudpickle.__file__).parent.glob("*.py")):
        sources[f"cloudpickle/{source.name}"] = source
    with zipfile.ZipFile(path, "w") as archive:
        for name, source in sources.items():
            # Without the file's time, the cluster recognizes the archive.
            entry = zipfile.ZipInfo(name)
            archive.writestr(entry, source.read_bytes(), zipfile.ZIP_DEFLATED)


class _ScriptPickler(cloudpickle.CloudPickler):
    """Makes the script's functions and classes those of __main__ in the task."""

    def __init__(self, file: IO[bytes], mounts: list[str]) -> None:
        super().__init__(file)
        self._mounts = mounts
        self._script = vars(sys.modules["__main__"])
        self.named: dict[str, object] = {}
        # By itself, cloudpickle would give them new globals in each pickle.
        globals_in_task = Call(vars, Call(importlib.import_module, "__main__"))
        self.globals_ref[id(self._script)] = globals_in_task

    def reducer_override(self, obj: Any) -> Any:  # noqa: ANN401
        _dask.refuse_lost_file(obj, self._mounts)
        if isinstance(obj, type):
            _dask.refuse_local_store(obj)
            _sent_classes[id(obj)] = obj
        is_definition = isinstance(obj, types.FunctionType | type)
        if is_definition and self._script.get(obj.__qualname__) is obj:
            self.named[obj.__qualname__] = obj
        return super().reducer_override(obj)


class _ResultUnpickler(pickle.Unpickler):
    """Leaves this program's classes as they are.

    cloudpickle recognizes a class that comes back, but then overwrites its attributes
    and methods with the task's copies.
    """

    def find_class(self, module: str, name: str, /) -> Any:  # noqa: ANN401
        found = super().find_class(module, name)
        if not module.startswith("cloudpickle") or name != "_class_setstate":
            return found

        def set_state(kind: type, state: object) -> type:
            return kind if id(kind) in _sent_classes else found(kind, state)

        return set_state


def write_pickle(path: Path, value: object, mounts: list[str]) -> None:
    """Write a value, and then the script's definitions in it, by name."""
    with path.open("wb") as file:
        pickler = _ScriptPickler(file, mounts)
        pickler.dump(value)
        pickler.dump(dict(pickler.named))


def read_outcome(path: Path, task_id: str) -> Outcome:
    """Unpickle the outcome in a tar of a task's outputs."""
    outcome = Outcome()
    with tarfile.open(path, "r:") as archive:
        entry = archive.getmember(_runner.OUTCOME)
        file = archive.extractfile(entry)
        assert file
        while outcome.error is None and file.tell() < entry.size:
            try:
                value, failure = _ResultUnpickler(file).load()
            except Exception as error:  # noqa: BLE001
                outcome.error = HoldfastError(
                    f"a result of task {task_id} cannot be unpickled here: {error!r}"
                )
                outcome.error.__cause__ = error
                break
            if failure is None:
                outcome.results.append(value)
            else:
                outcome.error = _exception_of(failure, task_id)
    return outcome


def _exception_of(failure: dict[str, Any], task_id: str) -> BaseException:
    error: BaseException = RemoteError(failure["type"], failure["message"])
    with contextlib.suppress(Exception):  # its class may exist only in the task
        if failure["pickle"] is not None:
            error = _ResultUnpickler(io.BytesIO(failure["pickle"])).load()
    traceback = failure["traceback"].rstrip()
    error.__cause__ = RemoteTraceback(f"in task {task_id}\n{traceback}")
    return error
