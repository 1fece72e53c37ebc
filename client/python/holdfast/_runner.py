"""The program of a task: it makes the calls and stores their outcome.

It must get as far as its version check on any Python from 3.7 on.
"""

from __future__ import annotations

import os
import pickle
import sys
import traceback

# Files in the task's working directory.
FUNCTION = ".holdfast-function"
ARGUMENTS = ".holdfast-arguments"
OUTCOME = ".holdfast-outcome"

VERSION_MISMATCH = 78  # EX_CONFIG of sysexits.h


def python_version() -> str:
    """Return what must be equal for pickled code to run."""
    return f"{sys.implementation.name} {sys.version_info[0]}.{sys.version_info[1]}"


def pickle_error(error: BaseException) -> bytes:
    """Pickle an exception, or a stand-in if it would not survive the trip."""
    import cloudpickle

    try:
        pickled = cloudpickle.dumps(error)
        pickle.loads(pickled)
    except Exception:  # noqa: BLE001
        return pickle.dumps(RuntimeError(f"{type(error).__name__}: {error}"))
    return pickled


def make_calls(work: str) -> None:
    """Write a pickle for each result, and stop after the first exception."""
    import cloudpickle

    with open(os.path.join(work, OUTCOME), "wb") as outcome:
        complete = 0
        try:
            with open(os.path.join(work, FUNCTION), "rb") as file:
                function = pickle.load(file)
            with open(os.path.join(work, ARGUMENTS), "rb") as file:
                calls = pickle.load(file)
            for args, kwargs in calls:
                cloudpickle.dump((function(*args, **kwargs), None), outcome)
                complete = outcome.tell()
        except BaseException as error:  # noqa: BLE001
            text = traceback.format_exc()
            if isinstance(error, ModuleNotFoundError):
                text += "Send local modules with inputs=, and packages in an image=.\n"
            outcome.seek(complete)  # a result may have been pickled in part
            outcome.truncate()
            pickle.dump((pickle_error(error), text), outcome)


def main() -> None:
    wanted = sys.argv[1]
    if python_version() != wanted:
        print(
            f"the client has {wanted}, but the task has {python_version()}: "
            "give the Executor an image= or a python= of the client's version",
            file=sys.stderr,
        )
        sys.exit(VERSION_MISMATCH)
    work = os.path.dirname(os.path.abspath(sys.argv[0]))
    sys.path.insert(1, work)  # for modules among the inputs
    make_calls(work)


if __name__ == "__main__":
    main()
