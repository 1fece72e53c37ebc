"""What travels to a task and back."""

import pickle
import tarfile
import zipfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import cloudpickle

from . import _runner
from ._errors import RemoteTraceback


@dataclass
class Outcome:
    """The results of a task's calls, up to the first that raised an exception."""

    results: list[Any] = field(default_factory=list)
    error: BaseException | None = None


def write_runner(path: Path) -> None:
    """Write the task's program, with cloudpickle, so that nodes need only Python."""
    sources = {"__main__.py": Path(_runner.__file__)}
    for source in sorted(Path(cloudpickle.__file__).parent.glob("*.py")):
        sources[f"cloudpickle/{source.name}"] = source
    with zipfile.ZipFile(path, "w") as archive:
        for name, source in sources.items():
            # Without the file's time, the cluster recognizes the archive.
            entry = zipfile.ZipInfo(name)
            archive.writestr(entry, source.read_bytes(), zipfile.ZIP_DEFLATED)


def write_pickle(path: Path, value: object) -> None:
    with path.open("wb") as file:
        cloudpickle.dump(value, file)


def read_outcome(path: Path) -> Outcome:
    """Unpickle the outcome in a tar of a task's outputs."""
    outcome = Outcome()
    with tarfile.open(path, "r:") as archive:
        entry = archive.getmember(_runner.OUTCOME)
        file = archive.extractfile(entry)
        assert file
        while file.tell() < entry.size:
            value, traceback = pickle.load(file)
            if traceback is None:
                outcome.results.append(value)
                continue
            error = pickle.loads(value)
            error.__cause__ = RemoteTraceback("\n" + traceback.rstrip())
            outcome.error = error
    return outcome
